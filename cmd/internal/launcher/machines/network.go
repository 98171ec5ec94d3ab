package machines

import (
	"context"
	"net"
	"time"

	"tributary/internal/base/dialer"
)

// Network makes the connections between the launchers.
type Network interface {
	Listen(address string) (net.Listener, error)
	Dial(ctx context.Context, address string) (net.Conn, error)
}

// TCP is the real [Network].
type TCP struct{}

const dialTimeout = 2 * time.Second

// Listen implements [Network].
func (TCP) Listen(address string) (net.Listener, error) { return net.Listen("tcp", address) }

// Dial implements [Network].
func (TCP) Dial(ctx context.Context, address string) (net.Conn, error) {
	return dialer.Dialer{Timeout: dialTimeout}.Dial(ctx, address)
}
