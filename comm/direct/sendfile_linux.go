package direct

import (
	"cmp"
	"io"
	"net"
	"os"

	"golang.org/x/sys/unix"

	"tributary/comm"
)

// sendsFile reports whether the payload of f should go to nc through [sendFile]. That saves the copy into the socket's
// buffer, but handling many small pages costs more than the copy.
func sendsFile(nc net.Conn, f *comm.Frame) bool {
	file, at := f.File()
	_, plain := nc.(*progressConn)
	return plain && file != nil && len(f.Lent) >= lateBytes && file.Huge(at)
}

// sendFile writes the payload of f to nc by passing its pages to the socket. The system reads them until the peer has
// the data. If they change before that, the peer no longer needs the message and finds that its checksum is wrong.
func sendFile(nc net.Conn, f *comm.Frame) error {
	c := nc.(*progressConn)
	raw, err := c.Conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return err
	}
	file, from := f.File()
	at, end := int64(from), int64(from+len(f.Lent))
	var failed error
	send := func(socket uintptr) bool {
		for at < end && failed == nil {
			switch n, err := unix.Sendfile(int(socket), file.FD(), &at, int(end-at)); {
			case err == unix.EAGAIN:
				return false
			case err == nil && n == 0:
				failed = io.ErrUnexpectedEOF
			case err != unix.EINTR:
				failed = os.NewSyscallError("sendfile", err)
			}
		}
		return true
	}
	for {
		before := at
		err := raw.Write(send)
		if !c.writing.resumes(at-before, err) {
			return cmp.Or(err, failed)
		}
	}
}
