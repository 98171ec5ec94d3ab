package direct

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// On one host, an endpoint also listens on an abstract Unix socket named by its ID. Both sides pass descriptors of
// shared memory over it, so that the peer reads tensors in place. This requires trust, because a process could change a
// tensor after it was validated. It is therefore limited to processes of the same user; all others connect over TCP,
// which copies tensors.

// nearAddr returns the abstract Unix socket address of the endpoint with the given ID.
func nearAddr(id string) string { return "@tributary-" + id }

// listenNear listens on the endpoint's Unix socket. It returns nil if that fails.
func listenNear(id string) net.Listener {
	l, err := net.Listen("unix", nearAddr(id))
	if err != nil {
		return nil
	}
	return l
}

// dialNear connects to an endpoint on this host.
func dialNear(ctx context.Context, id string) (net.Conn, error) {
	nc, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "unix", nearAddr(id))
	if err != nil {
		return nil, err
	}
	if err := sameUser(nc.(*net.UnixConn)); err != nil {
		nc.Close()
		return nil, err
	}
	return nc, nil
}

// sameUser returns an error unless the peer of nc runs as the same user as this process.
func sameUser(nc *net.UnixConn) error {
	raw, err := nc.SyscallConn()
	if err != nil {
		return err
	}
	var peer *unix.Ucred
	var uerr error
	err = raw.Control(func(fd uintptr) { peer, uerr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	if err := errors.Join(err, uerr); err != nil {
		return err
	}
	if int(peer.Uid) != os.Geteuid() {
		return fmt.Errorf("the peer is another user, %d", peer.Uid)
	}
	return nil
}

// descriptors reads from a Unix socket and queues the file descriptors that arrive with the data. Each FILE line
// consumes one.
type descriptors struct {
	nc  *net.UnixConn
	fds []int
	oob []byte
}

// maxWaiting is the maximum number of descriptors that may arrive before their FILE lines.
const maxWaiting = 64

// Read reads from the Unix socket into b, and queues any file descriptors that arrive with the data.
func (d *descriptors) Read(b []byte) (int, error) {
	if d.oob == nil {
		d.oob = make([]byte, unix.CmsgSpace(4*4))
	}
	n, m, _, _, err := d.nc.ReadMsgUnix(b, d.oob)
	if m > 0 {
		messages, perr := unix.ParseSocketControlMessage(d.oob[:m])
		for _, msg := range messages {
			fds, rerr := unix.ParseUnixRights(&msg)
			d.fds, perr = append(d.fds, fds...), errors.Join(perr, rerr)
		}
		if perr != nil || len(d.fds) > maxWaiting {
			return n, errors.Join(errProtocol, perr)
		}
	}
	return max(n, 0), err
}

// take dequeues the next received file descriptor. It returns −1 if there is none.
func (d *descriptors) take() int {
	if len(d.fds) == 0 {
		return -1
	}
	fd := d.fds[0]
	d.fds = d.fds[1:]
	return fd
}

// close closes all descriptors that are still queued.
func (d *descriptors) close() {
	for _, fd := range d.fds {
		unix.Close(fd)
	}
	d.fds = nil
}
