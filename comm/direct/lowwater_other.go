//go:build !linux

package direct

import "net"

func readerOf(nc net.Conn) socketReader { return eagerReader{nc} }
