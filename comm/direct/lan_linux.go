package direct

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// lanRoundTrip is the longest round trip within a local network.
const lanRoundTrip = 3 * time.Millisecond

// onLAN reports whether socket leads to another machine in the local network. It goes by the shortest round trip that
// the system has seen, which neither queues nor busy processes prolong.
func onLAN(socket net.Conn) bool {
	tcp, ok := socket.(*net.TCPConn)
	if !ok {
		return false
	}
	own, peer := tcp.LocalAddr().(*net.TCPAddr).IP, tcp.RemoteAddr().(*net.TCPAddr).IP
	raw, err := tcp.SyscallConn()
	if err != nil || peer.IsLoopback() || peer.Equal(own) {
		return false
	}
	var info *unix.TCPInfo
	closed := raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.SOL_TCP, unix.TCP_INFO) })
	return closed == nil && err == nil && info.Min_rtt > 0 && time.Duration(info.Min_rtt)*time.Microsecond <= lanRoundTrip
}
