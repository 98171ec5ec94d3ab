package comm

import (
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
)

// refuses reports whether err is a server's that does not take the client's credentials.
func refuses(err error) bool {
	for _, why := range []error{nats.ErrAuthorization, nats.ErrAuthExpired, nats.ErrAuthRevoked, nats.ErrAccountAuthExpired} {
		if errors.Is(err, why) {
			return true
		}
	}
	return false
}

// refusal is what is known of a server that refuses a client it had accepted. That may pass:
// one that starts again may not know all accounts at once. It is used by the callbacks of
// nats.go, which come one at a time.
type refusal struct {
	patience time.Duration
	tell     func(error) // nil: try for ever
	since    time.Time   // when it began
	last     time.Time   // when the server last refused
}

// refusalGap is the silence after which a refusal begins anew: attempts follow each other
// closely, unless one was accepted or the server was away.
const refusalGap = 5 * time.Second

// refused hears of every attempt to connect that the server has refused.
func (c *natsConn) refused(err error) {
	r, now := &c.refusal, time.Now()
	if now.Sub(r.last) > refusalGap {
		r.since = now
		if r.tell == nil { // else there is an end to it, which is told
			c.log.Warn("the broker refuses this client", "url", c.url, "err", err)
		}
	}
	if r.last = now; r.tell == nil || now.Sub(r.since) < r.patience || c.closing.Swap(true) {
		return
	}
	c.nc.Close()
	r.tell(fmt.Errorf("the broker at %s refuses this client: %w", c.url, err))
}
