package coord

import (
	"cmp"
	"time"

	"tributary/comm/wire"
	"tributary/ledger"
	"tributary/protocol"
)

// Leads reports whether the decisions name this coordinator's node. Until then it is a candidate,
// which proposes its lead and says nothing else.
func (c *Coordinator) Leads() bool { return c.leader() == c.cfg.Node }

func (c *Coordinator) leader() string { return cmp.Or(c.led.Leader, c.cfg.Leader, c.cfg.Node) }

// Deposed reports whether another coordinator has decided something since this one started, and leads.
// The driver ends this one then.
func (c *Coordinator) Deposed() bool { return !c.Leads() && c.led.N > c.inherited }

func (c *Coordinator) dueLead() *ledger.Decision {
	if c.Deposed() {
		return nil
	}
	return &ledger.Decision{Kind: ledger.Lead, Leader: c.cfg.Node}
}

// adopt takes over the sender of a heartbeat if the view names it, so that no rank moves because the
// coordinator did. Any other worker has to join.
func (c *Coordinator) adopt(m *wire.Message, now time.Duration) *worker {
	named := c.ranksOf()[ledger.Member{Worker: m.Worker, Incarnation: m.Incarnation}] != nil
	if !named || m.Worker == "" || protocol.ReadVersions(m.Text).Check("", "", c.cfg.Federated) != nil {
		return nil
	}
	w := &worker{name: m.Worker, nonce: m.Seq, inc: m.Incarnation, seen: now, alive: true, ready: true}
	c.enter(w)
	return w
}
