//go:build !unix

package watchdog

import (
	"errors"
	"net"
	"os"
)

func connect(func(int) error) (*net.UnixConn, error) { return nil, errors.ErrUnsupported }

func receiveFile(*net.UnixConn) *os.File { return nil }
