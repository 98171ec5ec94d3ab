package coord

import (
	"time"

	"tributary/ledger"
)

// dueOpen returns the decision that opens the next federated round, or nil if none can open now. The decision gives
// each sampled client a rank and assigns the ranks to live workers.
func (c *Coordinator) dueOpen(now time.Duration) *ledger.Decision {
	t := c.led.Next
	if !c.rounds.members.Draws() || c.led.Open || c.stop.ends(t) || c.shards.loading() {
		return nil
	}
	if c.clients != nil {
		return c.clients.dueOpen(now)
	}
	alive := c.workers.alive()
	if len(alive) == 0 || c.gathers(alive, now) {
		return nil
	}
	if c.cfg.Privacy != nil {
		return c.rounds.duePrivateOpen(alive)
	}
	d := c.rounds.members.Opening()
	d.Ranks = AssignRound(t/c.cfg.Phases+d.Round.Try, c.led.Ranks, alive, d.Round.Lags)
	return d
}
