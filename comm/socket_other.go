//go:build !linux

package comm

import "net"

func systemSendQueue(net.Conn) (sendQueue, bool) { return sendQueue{}, false }
