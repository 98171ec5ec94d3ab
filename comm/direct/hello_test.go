package direct

import (
	"io"
	"net"
	"testing"
	"time"

	"tributary/comm"

	"tributary/internal/test/bubble"
)

// A busy server of many workers answers a handshake late, and after its first pings.
func TestSlowHandshake(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		go io.Copy(io.Discard, far)
		time.AfterFunc(5*dialTimeout, func() { io.WriteString(far, "PING\r\nPING\r\nPONG\r\n") })
		c := &Conn{link: newLink(near, true, nil, new(comm.Carried))}
		defer c.link.close()
		if err := c.hello(Client{}, "", helloStretch(32)*dialTimeout); err != nil {
			t.Error(err)
		}
	})
}
