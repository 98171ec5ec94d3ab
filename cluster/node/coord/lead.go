package coord

import (
	"time"

	"tributary/comm/wire"
	"tributary/ledger"
	"tributary/protocol"
)

// Leads reports whether the decisions name this coordinator's node as the leader. Until they do, it is a candidate that
// only proposes itself as leader.
func (c *Coordinator) Leads() bool { return c.leads() }

// Deposed reports whether another coordinator leads and has made a decision since this one started. The driver then
// shuts this one down.
func (c *Coordinator) Deposed() bool { return c.deposed() }

// deposed implements [Coordinator.Deposed].
func (c *Coordinator) deposed() bool { return !c.leads() && c.led.N > c.inherited }

func (c *Coordinator) dueLead() *ledger.Decision {
	if c.deposed() {
		return nil
	}
	return &ledger.Decision{Kind: ledger.Lead, Leader: c.cfg.Node}
}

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
