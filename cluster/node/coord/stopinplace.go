package coord

import (
	"slices"
	"time"

	"tributary/cluster/roster"
	"tributary/ledger"
	"tributary/protocol"
	"tributary/round"
)

// A stop is first decided for a step that is still ahead. If the workers do not reach that step, a second decision stops
// the job in place: the shards save what they have, so that no committed step is lost (shard/inplace.go).

const (
	// stopPatience is how long a stopping job waits for a step of workers that are alive.
	stopPatience = 5 * time.Second
	// longStopPatience replaces it for a repair, which nobody waits for.
	longStopPatience = 20 * time.Second
	// longestSettling bounds how long a new coordinator waits for heartbeats before it takes workers for absent. With the
	// timeout of DiLoCo learners, that wait would take minutes.
	longestSettling = 4 * time.Second
)

// stopInPlace asks the shards to stop where they are, once a stopping job has given up on its workers. deserted is true
// if the next step needs a worker that is absent.
func (c *Coordinator) stopInPlace(deserted bool, now time.Duration) {
	led := &c.led
	if !led.Stopped || !c.saving() {
		c.stop.since = 0
	} else if c.stop.since == 0 || c.store.isLate() { // Without the store, no worker can return and no step can be decided.
		c.stop.since = max(now, 1)
	}
	c.stop.givenUp = c.stop.since != 0 && (deserted || c.givesUp(now))
	at := c.placeOfStop()
	arrived := led.StoppedInPlace() || c.shards.lowest() >= min(led.StopAt, c.cfg.Steps)
	switch {
	case c.stays():
	case !c.stop.givenUp || arrived:
		c.stop.wanted = c.stop.wanted && !led.Stopped
	case !c.stop.wanted || c.stop.at != at:
		kind := c.decidedKind()
		if c.finishesElsewhere() {
			kind = stopToFinishElsewhere
		}
		c.request(stopRequest{kind: kind, why: led.Reason, at: at})
		c.stop.hold.step = protocol.Latest // cancel any earlier promise for this step
	}
}

// givesUp reports whether a stopping job no longer waits for workers that are alive. They make no progress, or a
// server is about to exit.
func (c *Coordinator) givesUp(now time.Duration) bool {
	switch {
	case len(c.placement.ownersThat(roster.Exits)) > 0:
		return now-c.stop.since > stopPatience
	case c.led.Final && !c.stop.asked: // The job's result depends on the step at which it finishes.
		return false
	}
	patience := stopPatience
	if c.repairing() {
		patience = longStopPatience
	}
	return now-max(c.stop.since, c.shards.lastAdvance()) > patience
}

// placeOfStop returns the step at which the job can stop without its workers.
func (c *Coordinator) placeOfStop() uint64 {
	switch {
	case c.cfg.Closing.Fragments > 0: // Rounds without updates complete the cycle of the fragments.
		return c.roundUp(c.led.Next)
	case c.cfg.Closing.Who == round.Decided:
		return c.led.Next
	case c.cfg.Closing.Who == round.Each:
		return c.shards.reached()
	}
	return c.shards.lowest()
}

// dueStopInPlace returns the decision that stops the job in place, or nil if the shards have not promised that. In a
// synchronous job the promise of one shard is enough, because no step completes without it.
func (c *Coordinator) dueStopInPlace() *ledger.Decision {
	at, lowest := c.stop.at, c.shards.lowest()
	held := lowest == at && slices.ContainsFunc(c.stop.promises, func(p promise) bool { return p.held && p.at == at })
	if c.cfg.Closing.Who == round.Each {
		held = c.allHeld() && at == c.shards.reached()
	}
	if !held || c.stop.hold.step != at {
		return nil
	}
	final := c.led.Final && lowest == at // A job does not finish while some ranks lack steps.
	move := c.led.Moving || c.stop.kind.moves() && !final
	return &ledger.Decision{Kind: ledger.Stop, Step: at, Reason: c.led.Reason, Move: move, Final: final, InPlace: true}
}

// finishesElsewhere reports whether a server's exit interrupts an asynchronous job that a worker has asked to finish.
// The job then moves, so that its slow ranks can make their steps.
func (c *Coordinator) finishesElsewhere() bool {
	finishing := c.led.Final && !c.stop.asked
	return finishing && c.cfg.Closing.Who == round.Each && len(c.placement.ownersThat(roster.Exits)) > 0
}

// cutsRoundsShort reports whether the open round of a job with fragments commits with the updates that it has, because
// the job stops in place. Shards offer updates only when they are ready to commit, so here their reports must show that.
func (c *Coordinator) cutsRoundsShort() bool {
	return c.stop.givenUp && c.led.Next%c.cfg.Phases != 0 && c.shards.lowest() == c.led.Next &&
		!c.shards.blockedOnDisk()
}

// deserted reports whether the next step needs a rank that has no live worker and cannot be reassigned.
func (c *Coordinator) deserted(now time.Duration) bool {
	switch {
	case now-c.started < min(2*c.cfg.WorkerTimeout, longestSettling):
		return false
	case c.clients != nil:
		return !c.led.Open && c.clients.tooFew()
	case c.cfg.OnLoss != protocol.Wait:
		return !c.HasWorkers()
	}
	for r, m := range c.led.Ranks {
		if w := c.workers.byName[m.Worker]; c.led.In(r) && (w == nil || !w.alive) {
			return true
		}
	}
	return false
}
