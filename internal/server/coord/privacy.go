package coord

import (
	"errors"
	"fmt"
	"time"

	"tributary/internal/base/shell"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
)

// The files from which a private job is restored do not show what it has spent since they were written. So the job
// halts, and resumes only after a user has stated that.

// uncounted says why a job with [ledger.State.Uncounted] does not train.
func (r *recovery) uncounted() string {
	return watch.Uncounted(r.cfg.Job, r.led.Spent.Charged(), "tributary resume "+shell.Quote(r.cfg.Job))
}

// RequestCharge tells a private job that was restored how many rounds it has spent in all, and reports
// whether that is decided. A new coordinator forgets the request, so the caller repeats it until it is done. Any other
// private job knows its own count, so the request is done at once.
func (c *Coordinator) RequestCharge(rounds uint64, now time.Duration) (outs []Out, done bool, err error) {
	c.outs = c.outs[:0]
	switch counted := c.led.Spent.Charged(); {
	case c.cfg.Privacy == nil:
		return nil, false, errors.New("the job has no privacy budget")
	case c.led.N == 0: // The decisions are not read yet.
		return nil, false, nil
	case !c.led.Uncounted:
		return nil, true, nil
	case rounds < counted || rounds > maxSpentRounds:
		return nil, false, fmt.Errorf("got %d, and the job's files already count %d rounds: want at least that, up to %d", rounds, counted, maxSpentRounds)
	}
	c.recovery.setSpent(&rounds)
	c.decide(now)
	return c.outs, false, nil
}

// setSpent records the rounds of [Coordinator.RequestCharge]. nil forgets them.
func (r *recovery) setSpent(rounds *uint64) { r.spent = rounds }

// maxSpentRounds keeps the clients' counts of invitations from overflowing.
const maxSpentRounds = 1 << 30

// dueCharge returns the decision that records the rounds of [Coordinator.RequestCharge], or nil.
func (r *recovery) dueCharge() *ledger.Decision {
	if r.spent == nil || !r.led.Uncounted || *r.spent < r.led.Spent.Charged() {
		return nil
	}
	further := *r.spent - r.led.Spent.Charged()
	return &ledger.Decision{Kind: ledger.Charge, Charged: &ledger.Charged{Rounds: further, Clients: r.cfg.Privacy.Clients}}
}
