//go:build !unix

package shm

import (
	"errors"
	"net"
	"os"
	"syscall"
)

// SendFile is not supported on this system.
func SendFile(*net.UnixConn, syscall.Conn) error { return errors.ErrUnsupported }

// ReceiveFile is not supported on this system.
func ReceiveFile(*net.UnixConn) (*os.File, error) { return nil, errors.ErrUnsupported }
