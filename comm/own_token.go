package comm

import (
	"net"
	"strings"

	"github.com/nats-io/nats.go"

	"tributary/internal/base/loopback"
)

// withOwnToken makes a connection without any credential send the token of this user's own broker, if its socket leads
// to one. It must follow all other options.
func withOwnToken(o *nats.Options) error {
	d, ours := o.CustomDialer.(*redialer)
	if !ours || !d.sendsOwnToken {
		return nil
	}
	if o.Token != "" || o.TokenHandler != nil || o.User != "" || o.UserInfo != nil || o.Nkey != "" || o.UserJWT != nil {
		d.sendsOwnToken = false
		return nil
	}
	o.TokenHandler = d.ownToken
	return nil
}

// hasLogin reports whether one of the comma-separated addresses includes a token or a password.
func hasLogin(urls string) bool { return strings.Contains(urls, "@") }

// findOwnToken looks up the token for a socket that has just connected. A lookup at another time could find a broker
// that does not own the other end.
func (d *redialer) findOwnToken(s *socket) (err error) {
	if at, ok := s.RemoteAddr().(*net.TCPAddr); ok && d.sendsOwnToken && !s.proxied {
		s.token, err = loopback.Token(at.AddrPort(), d.records)
	}
	return err
}

// ownToken returns the token for the current socket.
func (d *redialer) ownToken() string {
	if s := d.current.Load(); s != nil {
		return s.token
	}
	return ""
}
