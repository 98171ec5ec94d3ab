package comm

import (
	"net"

	"golang.org/x/sys/unix"
)

// systemSendQueue asks the system for the state of conn's send queue. It reports false if the system cannot tell.
func systemSendQueue(conn net.Conn) (sendQueue, bool) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return sendQueue{}, false
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return sendQueue{}, false
	}
	var info *unix.TCPInfo
	closed := raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.SOL_TCP, unix.TCP_INFO) })
	// The handshake counts as one byte, so zero means that the system does not fill in the field.
	if closed != nil || err != nil || info.Bytes_acked == 0 {
		return sendQueue{}, false
	}
	backlog := info.Notsent_bytes > 0
	return sendQueue{delivered: info.Bytes_acked, waiting: backlog || info.Unacked > 0, backlog: backlog}, true
}
