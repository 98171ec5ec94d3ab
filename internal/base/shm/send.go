//go:build unix

package shm

import (
	"net"

	"golang.org/x/sys/unix"
)

// Send writes b to another process of this host, and a descriptor with its first byte.
func Send(to *net.UnixConn, b []byte, fd int) error {
	n, _, err := to.WriteMsgUnix(b, unix.UnixRights(fd), nil)
	if err == nil && n < len(b) {
		_, err = to.Write(b[n:])
	}
	return err
}

// free gives everything of f back.
func free(f *File) {
	if f.Bytes != nil {
		unmapFile(f.Bytes) // fails only for what was never mapped
	}
	unix.Close(f.fd)
}
