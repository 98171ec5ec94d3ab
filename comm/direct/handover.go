package direct

import (
	"fmt"
	"net"

	"tributary/comm"
	"tributary/internal/shm"
)

// handover is what two ends of a connection on one host know of each other's memory.
// A tensor in a file of [shm] is not sent: the line of its message ends with where it
// lies, and only the header follows. Before the first message about a file comes a line
// FILE with its number and, beside the bytes, its descriptor; DROP takes it back.
//
//	FILE 7
//	HPUB tb.j.shard.0.w 96 1048576 7 65536
//
// are 96 bytes of header and a tail of 1 MiB that begins at byte 65,536 of file 7.
type handover struct {
	nc   *net.UnixConn
	in   descriptors
	ours map[*shm.File]uint64 // numbers of the files that the peer knows; the writer's
	last uint64

	theirs map[uint64]*shm.File // the reader's
}

// maxFiles is how many files a peer may hand over: a worker has one for each
// contribution in flight, a server one for each version of a shard.
const maxFiles = 1 << 14

func newHandover(nc *net.UnixConn) *handover {
	return &handover{nc: nc, in: descriptors{nc: nc}, ours: map[*shm.File]uint64{}, theirs: map[uint64]*shm.File{}}
}

// takes reports whether the tail of f can stay where it is.
func (h *handover) takes(f *comm.Frame) bool {
	if h == nil || len(f.Lent) <= smallTail {
		return false
	}
	file, _ := f.File()
	return file != nil
}

// tell hands over the files that items refer to, and takes back those that are needed
// no more.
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

// where appends the line of a message whose tail stays where it is.
func (h *handover) where(dst []byte, line string, f *comm.Frame) []byte {
	file, at := f.File()
	return fmt.Appendf(dst, "H%s%d %d %d %d\r\n", line, len(f.Bytes), len(f.Lent), h.ours[file], at)
}

// take maps a file that the peer hands over.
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

// drop forgets a file that the peer takes back. Messages about it that are still to be
// read keep it.
func (h *handover) drop(id int) {
	if f := h.theirs[uint64(id)]; f != nil {
		delete(h.theirs, uint64(id))
		f.Close()
	}
}

// find gives f its tail of n bytes at a position of a file of the peer.
func (h *handover) find(f *comm.Frame, n int, id uint64, at int) bool {
	file := h.theirs[id]
	if file == nil || n <= 0 || at < 0 || at > len(file.Bytes) || n > len(file.Bytes)-at || n > comm.MaxMessageBytes {
		return false
	}
	comm.Mapped(f, file.Bytes[at:at+n])
	return true
}

// endWrite forgets what was handed over, endRead what was taken; each belongs to the
// goroutine that ends.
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
