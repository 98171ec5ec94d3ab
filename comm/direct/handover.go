package direct

import (
	"fmt"
	"net"

	"tributary/comm"
	"tributary/internal/base/shm"
)

// handover is the shared memory transport of a connection within one host. A tensor in a [shm] file is not sent: the
// message's line ends with the tensor's location, and only the header follows. A FILE line passes a file's number and
// descriptor before its first use, and DROP withdraws it. For example,
//
//	FILE 7
//	HPUB tb.j.shard.0.w 96 1048576 7 65536
//
// announces 96 bytes of header and a payload of 1 MiB at offset 65,536 of file 7.
type handover struct {
	nc   *net.UnixConn
	in   descriptors
	ours map[*shm.File]uint64 // numbers of the files passed to the peer; used by the writer
	last uint64

	theirs map[uint64]*shm.File // the peer's files by number; used by the reader
}

// maxFiles is the maximum number of files that a peer may share. A worker has one per contribution in flight, and a
// server one per version of a shard.
const maxFiles = 1 << 14

func newHandover(nc *net.UnixConn) *handover {
	return &handover{nc: nc, in: descriptors{nc: nc}, ours: map[*shm.File]uint64{}, theirs: map[uint64]*shm.File{}}
}

// takes reports whether f's payload can be passed through shared memory instead of the socket.
func (h *handover) takes(f *comm.Frame) bool {
	if h == nil || len(f.Lent) <= smallPayload {
		return false
	}
	file, _ := f.File()
	return file != nil
}

// tell sends the peer the descriptors of new shared memory files that items refer to, and withdraws closed files.
func (h *handover) tell(items []item) error {
	for f, id := range h.ours {
		if f.Closed() {
			if _, err := fmt.Fprintf(h.nc, "DROP %d\r\n", id); err != nil {
				return err
			}
			delete(h.ours, f)
			f.Release()
		}
	}
	for _, it := range items {
		if it.frame == nil || !h.takes(it.frame) {
			continue
		}
		f, _ := it.frame.File()
		if _, known := h.ours[f]; known {
			continue
		}
		h.last++
		if err := shm.Send(h.nc, fmt.Appendf(nil, "FILE %d\r\n", h.last), f.FD()); err != nil {
			return err
		}
		f.Retain()
		h.ours[f] = h.last
	}
	return nil
}

// where appends the protocol line for a message whose payload is in shared memory, including the payload's location.
func (h *handover) where(dst []byte, line string, f *comm.Frame) []byte {
	file, at := f.File()
	return fmt.Appendf(dst, "H%s%d %d %d %d\r\n", line, len(f.Bytes), len(f.Lent), h.ours[file], at)
}

// take maps the file whose descriptor the peer has just sent, and registers it under id.
func (h *handover) take(id int) error {
	fd := h.in.take()
	if fd < 0 || id < 0 || len(h.theirs) >= maxFiles || h.theirs[uint64(id)] != nil {
		return errProtocol
	}
	f, err := shm.Open(fd)
	if err == nil {
		h.theirs[uint64(id)] = f
	}
	return err
}

// drop releases the peer's file id after the peer withdrew it. Unread messages keep it mapped.
func (h *handover) drop(id int) {
	if f := h.theirs[uint64(id)]; f != nil {
		delete(h.theirs, uint64(id))
		f.Close()
	}
}

// find sets f's payload to the n bytes at offset at of the peer's file id. It returns false if that location is
// invalid.
func (h *handover) find(f *comm.Frame, n int, id uint64, at int) bool {
	file := h.theirs[id]
	if file == nil || n <= 0 || at < 0 || at > len(file.Bytes) || n > len(file.Bytes)-at || n > comm.MaxMessageBytes {
		return false
	}
	comm.Mapped(f, file.Bytes[at:at+n])
	return true
}

// endWrite releases the files that were shared with the peer. The writer goroutine calls it when it ends, as the reader
// calls endRead.
func (h *handover) endWrite() {
	if h == nil {
		return
	}
	for f := range h.ours {
		f.Release()
	}
	clear(h.ours)
}

func (h *handover) endRead() {
	if h == nil {
		return
	}
	for _, f := range h.theirs {
		f.Close()
	}
	clear(h.theirs)
	h.in.close()
}
