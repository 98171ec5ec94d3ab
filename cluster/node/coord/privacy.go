package coord

import (
	"fmt"
	"slices"
	"time"

	"tributary/ledger"
	"tributary/privacy"
)

// stopAtBudget starts to stop a job whose budget does not pay for its next round. It halts a private job whose
// coordinator was given no key.
func (c *Coordinator) stopAtBudget(now time.Duration) {
	led := &c.led
	if c.cfg.Privacy == nil || !c.active() || led.Stopped || led.Next >= c.cfg.Steps {
		return
	}
	switch {
	case c.cfg.Secret == privacy.Key{}:
		c.requestHalt("the coordinator of this private job has no secret from which to sample clients")
	case led.Next >= c.lastStep() && !c.stop.wanted:
		c.wantStop(stopToStay, fmt.Sprintf("the privacy budget is spent: %d rounds were charged, of which rollbacks undid %d",
			led.Spent.Charged(), led.Spent.Charged()-min(led.Spent.Charged(), led.Next)), now)
	}
}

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
