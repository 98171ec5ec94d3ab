//go:build !linux

package direct

import (
	"context"
	"errors"
	"net"
)

// On systems other than Linux, processes on one host connect over loopback TCP.

func listenNear(string) net.Listener { return nil }

func dialNear(context.Context, string) (net.Conn, error) { return nil, errors.ErrUnsupported }

func sameUser(*net.UnixConn) error { return errors.ErrUnsupported }

type descriptors struct{ nc *net.UnixConn }

func (d *descriptors) Read(b []byte) (int, error) { return d.nc.Read(b) }
func (d *descriptors) take() int                  { return -1 }
func (d *descriptors) close()                     {}
