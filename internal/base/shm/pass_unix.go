//go:build unix

package shm

import (
	"cmp"
	"errors"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// SendFile passes an open file or socket to the process that calls [ReceiveFile] at the other end of to.
func SendFile(to *net.UnixConn, file syscall.Conn) error {
	raw, err := file.SyscallConn()
	if err != nil {
		return err
	}
	controlErr := raw.Control(func(fd uintptr) { err = Send(to, []byte{0}, int(fd)) })
	return cmp.Or(controlErr, err)
}

// ReceiveFile returns the file that [SendFile] has passed.
func ReceiveFile(from *net.UnixConn) (*os.File, error) {
	control := make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := from.ReadMsgUnix(make([]byte, 1), control)
	if err != nil {
		return nil, err
	}
	if messages, _ := unix.ParseSocketControlMessage(control[:n]); len(messages) == 1 {
		if fds, _ := unix.ParseUnixRights(&messages[0]); len(fds) == 1 {
			return os.NewFile(uintptr(fds[0]), "passed"), nil
		}
	}
	return nil, errors.New("a file was not passed: raise the limit of open files (ulimit -n)")
}
