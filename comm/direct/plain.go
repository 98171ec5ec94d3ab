package direct

import (
	"io"
	"net"
	"strings"
)

// On a trusted network a connection skips TLS if both ends allow that. The endpoint allows it in the access token, which
// reaches the client through the broker's TLS connection, so nothing that arrives on the socket can switch TLS off. A
// connection without TLS accepts only such tokens, and no credentials.

// plainSuffix ends an access token that is also valid without TLS.
const plainSuffix = ".plain"

func allowsPlain(token string) bool { return strings.HasSuffix(token, plainSuffix) }

// skipsTLS reports whether the client connects without TLS when it presents the given access token.
func (who Client) skipsTLS(token string) bool { return who.TrustedNetwork && allowsPlain(token) }

// nodeKey returns the key of an endpoint in [Router.nodes]. Workers that must use TLS do not share the connection of
// those that skip it.
func (r *Router) nodeKey(addr, token string) string {
	if r.who.skipsTLS(token) {
		return addr + " " + plainSuffix
	}
	return addr
}

// usesTLS reports whether the client on the TCP connection nc must begin a TLS handshake, or has begun one.
func (e *Endpoint) usesTLS(nc net.Conn) bool {
	const handshakeRecord = 22 // the first byte that a TLS client sends
	c, ok := nc.(*progressConn)
	if !ok || !e.opts.TrustedNetwork {
		return true
	}
	first, err := c.peek()
	return err != nil || first == handshakeRecord // The handshake reports the error.
}

// skippedTLS reports whether nc lacks the TLS that the endpoint offers.
func (e *Endpoint) skippedTLS(nc net.Conn) bool {
	_, plain := firstSocket(nc).(*progressConn)
	return plain && e.opts.Certificate != nil
}

// peek returns the next byte without consuming it.
func (c *progressConn) peek() (byte, error) {
	next := make([]byte, 1)
	if _, err := io.ReadFull(c, next); err != nil {
		return 0, err
	}
	c.peeked = next
	return next[0], nil
}
