package coord

import (
	"time"

	"tributary/ledger"
	"tributary/watch"
)

// dueOpen returns the decision that opens the next federated round, or nil if none can open now. The decision gives
// each sampled client a rank and assigns the ranks to live workers.
func (c *Coordinator) dueOpen(now time.Duration) *ledger.Decision {
	t := c.led.Next
	if !c.members.Draws() || c.led.Open || c.stop.ends(t) || c.shards.loading() {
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
		return c.duePrivateOpen(alive)
	}
	d := c.members.Opening()
	d.Ranks = AssignRound(t/c.cfg.Phases+d.Round.Try, c.led.Ranks, alive, d.Round.Lags)
	return d
}

// outcomes returns the report of the round that d closes, with each client's outcome and the mean loss.
func (c *Coordinator) outcomes(d *ledger.Decision) *watch.Round {
	r := c.led.Round
	out := &watch.Round{Round: r.Step + 1, Voids: r.Try, Clients: make([]watch.Drawn, len(r.Clients))}
	examples := 0.0
	for rank, client := range r.Clients {
		x := &out.Clients[rank]
		*x = watch.Drawn{Client: client, Took: c.members.Took(rank).Seconds(), Outcome: watch.TooLate}
		if r.Lags(rank) {
			x.Asked = r.Asked[rank] + 1
		}
		switch {
		case d.Member(rank).Worker != "":
			made := c.shards.all[0].staged[stagedAt{rank, d.Step}]
			x.Outcome = watch.Counted
			if made.examples == 0 {
				x.Outcome = watch.Failed // its update reports no examples
			}
			if why := c.failure(d, rank); rejects(why) {
				x.Outcome = why
			}
			x.Examples = int(made.examples)
			x.Loss = made.loss
			examples += made.examples
			out.Loss += float64(made.examples * made.loss)
		case c.members.Stays(rank, d.Step+1):
			x.Outcome = watch.Expected
		}
	}
	if examples > 0 {
		out.Loss /= examples
	}
	out.SetPrivacy(c.cfg.Privacy.Report(c.led.Spent))
	return out
}
