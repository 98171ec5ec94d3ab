package coord

import (
	"time"

	"tributary/comm/wire"
	"tributary/protocol"
)

// Leads reports whether the decisions name this coordinator's node as the leader. Until they do, it is a candidate that
// only proposes itself as leader.
func (c *Coordinator) Leads() bool { return c.leads() }

// Deposed reports whether another coordinator leads and has made a decision since this one started. The driver then
// shuts this one down.
func (c *Coordinator) Deposed() bool { return c.store.deposed() }

// adopt registers the unknown worker that sent heartbeat m if the rank assignment names it, so that a change of
// coordinator moves no ranks. It returns nil for any other worker, which must join.
func (c *Coordinator) adopt(m *wire.Message, now time.Duration) *worker {
	named := c.ranksOf()[sender(m)] != nil
	if !named || m.Worker == "" || protocol.ReadVersions(m.Text).Check("", "", c.cfg.Federated) != nil {
		return nil
	}
	w := &worker{name: m.Worker, nonce: m.Seq, inc: m.Incarnation, seen: now, alive: true, ready: true}
	c.enter(w)
	return w
}
