package direct

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// On one host an endpoint is also reached through a socket without a file, by its
// name. Over it both sides hand out descriptors of the memory in which their tensors
// lie, so that the other reads them there. That takes trust: a process that shares a tensor could
// change it after it was checked. So it is for processes of one user, which could do
// anything to each other; all others connect over TCP, where tensors are copied first.

// nearAddr is the socket of an endpoint.
func nearAddr(id string) string { return "@tributary-" + id }

// listenNear opens the socket; nil where that is not possible.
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

// sameUser says why the peer is not trusted with memory.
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

// descriptors reads a near connection and collects the descriptors that come with the
// bytes. One is taken for each that is announced.
type descriptors struct {
	nc  *net.UnixConn
	fds []int
	oob []byte
}

// maxWaiting is how many descriptors may have come before the lines about them.
const maxWaiting = 64

// Read implements io.Reader.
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

// take is the next descriptor, or −1.
func (d *descriptors) take() int {
	if len(d.fds) == 0 {
		return -1
	}
	fd := d.fds[0]
	d.fds = d.fds[1:]
	return fd
}

// close closes those that nobody took.
func (d *descriptors) close() {
	for _, fd := range d.fds {
		unix.Close(fd)
	}
	d.fds = nil
}
