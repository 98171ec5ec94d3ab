package coord

import (
	"slices"

	"tributary/ledger"
	"tributary/privacy"
)

// privateOpening returns a draft of the decision that opens a round with a Poisson sample of all clients. Absent clients
// are removed from the sample and not replaced. It returns nil if the coordinator has no key.
func (c *Coordinator) privateOpening(absent map[int]bool) *ledger.Decision {
	if c.cfg.Secret == (privacy.Key{}) {
		return nil
	}
	sample := c.cfg.Privacy.Sample(c.cfg.Secret.ForTimeline(c.led.Timeline), c.led.Next+1)
	return c.members.PrivateOpening(slices.DeleteFunc(sample, func(client int) bool { return absent[client] }))
}

// duePrivateOpen returns the decision that opens a private round whose clients any of the live workers can train.
func (c *Coordinator) duePrivateOpen(alive []ledger.Member) *ledger.Decision {
	d := c.privateOpening(nil)
	if d != nil {
		d.Ranks, d.Out = c.workers.withUnused(AssignRound(d.Step, make([]ledger.Member, len(d.Round.Clients)), alive, d.Round.Lags), nil)
	}
	return d
}
