//go:build unix

package watchdog

import (
	"net"
	"os"
	"syscall"
)

// connect makes a pair of sockets, passes one to send, and returns the other.
func connect(send func(fd int) error) (*net.UnixConn, error) {
	syscall.ForkLock.RLock()
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fds[0])
		syscall.CloseOnExec(fds[1])
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, err
	}
	ours := os.NewFile(uintptr(fds[0]), "watchdog")
	defer ours.Close() // The connection has its own copy of the descriptor.
	defer syscall.Close(fds[1])
	if err := send(fds[1]); err != nil {
		return nil, err
	}
	conn, err := net.FileConn(ours)
	if err != nil {
		return nil, err
	}
	return conn.(*net.UnixConn), nil
}

// receiveFile reads one byte, and returns the file that came with it, or nil.
func receiveFile(conn *net.UnixConn) *os.File {
	control := make([]byte, syscall.CmsgSpace(4))
	_, n, _, _, err := conn.ReadMsgUnix(make([]byte, 1), control)
	if err != nil {
		return nil
	}
	messages, _ := syscall.ParseSocketControlMessage(control[:n])
	for _, m := range messages {
		if fds, _ := syscall.ParseUnixRights(&m); len(fds) > 0 {
			return os.NewFile(uintptr(fds[0]), "the script's standard error")
		}
	}
	return nil
}
