package coord

import (
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/ledger"
	"tributary/protocol"
	"tributary/round"
)

// stopping tracks the progress of a requested stop.
type stopping struct {
	wanted bool // stopRequest is waiting for its decision
	stopRequest
	negotiation
	stopWait
}

// passClose moves the target past the step that d closes, if d was in flight when the stop was requested.
func (c *Coordinator) passClose(d *ledger.Decision) {
	if c.stop.wanted && c.stop.at <= d.Step {
		c.stop.at = d.Step + 1
		c.resendHold()
		c.voidPromises()
	}
}

// noteAuthor records which coordinator made decision d. After a decision of another one, the shards accept that one's
// holds, so their earlier promises no longer count.
func (c *Coordinator) noteAuthor(d *ledger.Decision) {
	if d.Nonce == c.cfg.Nonce {
		c.stop.own = d.N
		return
	}
	if c.stop.hold.n > 0 { // A new number outdates the replies that are still on their way.
		c.stop.hold.n = c.stop.hold.n + 1
		c.stop.sent = 0
	}
	c.voidPromises()
}

// RequestStop requests an orderly stop with a checkpoint: every shard promises not to close steps from some step on,
// and the coordinator then decides to stop at that step. It returns false if the job has already finished or halted;
// repeating the request is harmless. A job that has not started stops before its first step.
func (c *Coordinator) RequestStop(why string, now time.Duration) ([]Out, bool) {
	c.outs = c.outs[:0]
	if c.led.Finished || c.led.Halted {
		return nil, false
	}
	if c.requestStay(why, now) {
		c.decide(now)
	}
	return c.outs, true
}

// requestStay takes an operator's request to stop. It reports whether a decision may be due without further promises.
func (c *Coordinator) requestStay(why string, now time.Duration) bool {
	c.stop.asked = true
	switch {
	case c.moving(): // Cancel the automatic resume. The step and its promises remain.
		if !c.stop.wanted {
			c.stop.at = c.led.StopAt
		}
		c.stop.wanted = true
		c.stop.kind = stopToStay
		c.stop.why = why
		return true
	case c.underway():
		return false
	case c.led.Timeline == 0:
		c.request(stopRequest{kind: stopToStay, why: why})
		return true
	}
	c.wantStop(stopToStay, why, now)
	return false
}

// discard gives up the checkpoint that a stop or move is waiting for, if there is one.
func (c *Coordinator) discard() { c.stop.back = c.saving() }

// reviewDiscard withdraws that request once the job no longer waits for the checkpoint.
func (c *Coordinator) reviewDiscard() { c.stop.back = c.stop.back && c.saving() }

// RequestDiscard makes a job that is stopping or moving give up its checkpoint, and with it the steps since the latest
// one. It does nothing to any other job.
func (c *Coordinator) RequestDiscard(now time.Duration) []Out {
	c.outs = c.outs[:0]
	c.discard()
	c.decide(now)
	return c.outs
}

// saving reports whether the job is stopping or moving, and has not recorded the checkpoint for that yet.
func (c *Coordinator) saving() bool { return c.underway() && !c.led.AtStop() && c.active() }

// moving reports whether the job is stopping or stopped only in order to resume on other servers.
func (c *Coordinator) moving() bool { return c.currentKind().moves() }

// wantStop requests a stop at the first step that no shard is known to have begun, and asks for the promises.
func (c *Coordinator) wantStop(kind stopKind, why string, now time.Duration) {
	at := max(c.stop.at, c.shards.reached()+1)
	if c.cfg.Closing.Who == round.Decided {
		at = max(at, c.led.Next)
	}
	c.request(stopRequest{kind: kind, why: why, at: at})
	c.askHold(now)
}

// dueStop returns the decision that stops the job once every shard has promised to stop at the target step, or nil.
func (c *Coordinator) dueStop() *ledger.Decision {
	if c.stays() {
		return &ledger.Decision{Kind: ledger.Stop, Step: c.led.StopAt, Reason: c.stop.why}
	}
	if c.stop.wanted && c.stop.givenUp && c.led.Stopped {
		return c.dueStopInPlace()
	}
	if !c.stop.wanted || c.led.Stopped || c.led.Timeline > 0 && !c.allHeld() {
		return nil
	}
	return &ledger.Decision{Kind: ledger.Stop, Step: c.stop.at, Reason: c.stop.why, Move: c.stop.kind.moves(), Final: c.stop.kind.finishes()}
}

// stays reports whether a job that has stopped for a move has since been asked to remain stopped.
func (c *Coordinator) stays() bool { return c.led.Moving && !c.moving() }

// dueFence returns a decision that merely repeats the current rank assignment, if one is needed to use up a decision
// number at which an obsolete stop could still be committed. Otherwise it returns nil.
func (c *Coordinator) dueFence() *ledger.Decision {
	if c.led.N >= c.stop.fence {
		return nil
	}
	return &ledger.Decision{Kind: ledger.View, View: c.led.View + 1, Ranks: c.led.Ranks, Out: c.led.Out}
}

// applyStop clears the stop request that d fulfills. The request stays if d only moves the job and a permanent stop is
// wanted.
func (c *Coordinator) applyStop(d *ledger.Decision) {
	c.stop.wanted = c.stop.wanted && d.Move && !c.stop.kind.moves()
}

// hold is a request that all shards promise not to close any step from step on; [protocol.Latest] cancels earlier
// promises. Its number n increases, so that shards can ignore a delayed copy of an earlier request.
type hold struct{ n, step uint64 }

// holdAgain is how long the coordinator waits for a reply to a hold before it resends it.
const holdAgain = 200 * time.Millisecond

// maxStopLead is the maximum number of steps by which a stop's target is set ahead of a shard.
const maxStopLead = 1 << 16

// askHold sends the current hold to the shards that have not answered it yet. It rounds the target of a new stop up to a
// whole update.
func (c *Coordinator) askHold(now time.Duration) {
	if c.led.N < c.stop.fence {
		return
	}
	want := uint64(protocol.Latest)
	if c.stop.wanted {
		if !c.led.Stopped {
			c.stop.at = min(c.roundUp(c.stop.at), c.lastStep())
		}
		want = c.stop.at
	}
	if c.stop.hold.n == 0 || c.stop.hold.step != want {
		c.stop.hold = hold{c.stop.hold.n + 1, want}
		c.stop.sent = 0
	}
	if c.stop.sent != 0 && now-c.stop.sent <= holdAgain {
		return
	}
	c.stop.sent = max(now, 1)
	for i, p := range c.stop.promises {
		if p.answered != c.stop.hold.n {
			h := c.header(wire.Hold)
			h.Shard = uint32(i)
			h.Seq = c.stop.hold.n
			h.Step = c.stop.hold.step
			h.Known = c.led.N
			wire.Holder{Nonce: c.cfg.Nonce, OwnDecision: c.stop.own}.Put(&h)
			c.output(Out{Kind: ToShard, Shard: i, H: h})
		}
	}
}

// promised processes a shard's reply to a hold, and moves the target step ahead if the shard has already passed it.
func (c *Coordinator) promised(m *wire.Message) {
	if m.Seq > c.stop.hold.n { // the reply is to an earlier coordinator's hold
		c.stop.hold.n = m.Seq + 1
		c.resendHold()
		if m.Step != protocol.Latest {
			c.stop.fence = c.led.N + 1
		}
		return
	}
	if m.Seq != c.stop.hold.n || m.Step != c.stop.hold.step {
		return
	}
	held := m.Free <= m.Step
	if c.led.Stopped { // The job stops in place.
		held = m.Lo <= m.Step
	}
	c.stop.promises[m.Shard] = promise{answered: m.Seq, held: held, at: m.Step}
	if held || c.led.Stopped {
		return
	}
	// The shard keeps training until the next hold arrives, so double the lead each time, or a fast job is never
	// caught. Double it only once per hold: otherwise a job with many shards would run on for thousands of steps.
	if c.stop.raised != c.stop.hold.n {
		c.stop.raised = c.stop.hold.n
		c.stop.lead = max(1, 2*c.stop.lead)
	}
	c.stop.at = max(c.stop.at, m.Free+min(c.stop.lead, maxStopLead))
}

// allHeld reports whether every shard has promised to stop at or before the target step.
func (c *Coordinator) allHeld() bool {
	mayPass := func(p promise) bool { return !p.held || p.at > c.stop.at }
	return c.stop.hold.step == c.stop.at && !slices.ContainsFunc(c.stop.promises, mayPass)
}

// stopKind says what a stop is for, and so what follows its checkpoint.
type stopKind uint8

const (
	stopToStay            stopKind = iota // The job stays stopped until it is resumed.
	stopToFinish                          // The job finishes before its last step.
	stopToFinishElsewhere                 // The job moves first, so that its slow ranks can make their steps.
	stopToMove                            // The job resumes on other servers, or with another number of shards.
	stopToRepair                          // The job resumes with new backups.
	stopToHalt                            // The job halts, because its embedding tables are full.
)

// moves reports whether such a stop is decided as a move, which the job's workers wait out.
func (k stopKind) moves() bool { return k != stopToStay && k != stopToFinish }

// finishes reports whether a worker has asked for such a stop in order to end the training.
func (k stopKind) finishes() bool { return k == stopToFinish || k == stopToFinishElsewhere }

// stopRequest is a stop that has not been decided yet.
type stopRequest struct {
	kind stopKind
	why  string // the reason that users read
	at   uint64 // the step before which the job is to stop
}

// decidedKind returns the kind of the stop that the decisions record. Stored records tell the kinds of moves apart only
// by their reasons, and no other function interprets those texts.
func (c *Coordinator) decidedKind() stopKind {
	switch led := &c.led; {
	case led.Final && led.Moving:
		return stopToFinishElsewhere
	case led.Final:
		return stopToFinish
	case !led.Moving:
		return stopToStay
	case led.Reason == repairReason:
		return stopToRepair
	case protocol.Full(&led.State) || c.cfg.IsFullReason(led.Reason):
		return stopToHalt
	}
	return stopToMove
}

// currentKind returns the kind of the requested stop, or else of the decided one. Without either it returns stopToStay.
func (c *Coordinator) currentKind() stopKind {
	if c.stop.wanted {
		return c.stop.kind
	}
	return c.decidedKind()
}

// underway reports whether a stop has been requested or decided.
func (c *Coordinator) underway() bool { return c.stop.wanted || c.led.Stopped }

// trains reports whether the job is running, and no stop or move is underway.
func (c *Coordinator) trains() bool { return c.active() && !c.underway() }

// request replaces the requested stop. The shards must promise its step anew.
func (c *Coordinator) request(r stopRequest) {
	c.stop.stopRequest = r
	c.stop.wanted = true
	c.stop.lead = 0
	c.voidPromises()
}

// promise is a shard's latest reply to a hold.
type promise struct {
	answered uint64 // the number of that hold
	held     bool   // the shard closes no step from at on
	at       uint64
}

// voidPromises stops relying on what the shards have promised so far.
func (c *Coordinator) voidPromises() {
	for i := range c.stop.promises {
		c.stop.promises[i].held = false
	}
}

// resetPromises forgets the replies of the previous timeline's shards.
func (c *Coordinator) resetPromises() {
	c.stop.promises = make([]promise, len(c.shards.all))
}

// resendHold makes the next tick ask the shards that have not answered.
func (c *Coordinator) resendHold() { c.stop.sent = 0 }

// noteProposal records that decision d may be committed from now on, even if the store does not confirm it.
func (c *Coordinator) noteProposal(d *ledger.Decision) {
	if d.Kind == ledger.Stop {
		c.stop.fence = d.N
	}
}

// carryStopOver carries an undecided request to stay stopped over to the new timeline d, unless the job is being
// resumed or d stops it anyway. It drops any other request.
func (c *Coordinator) carryStopOver(d *ledger.Decision, resumed bool) {
	c.stop.wanted = c.stop.wanted && c.stop.kind == stopToStay && !resumed && !d.Paused
	c.stop.at = d.Step
	c.stop.lead = 0
	c.stop.stopWait = stopWait{}
	c.resendHold()
}

// restoreStop starts over from a stored record. A request stays unless it finishes the job, and the numbers of the
// holds go on.
func (c *Coordinator) restoreStop() {
	c.stop.wanted = c.stop.wanted && !c.stop.kind.finishes()
	c.stop.at = c.led.Base.Step
	c.stop.negotiation = negotiation{hold: c.stop.hold, promises: c.stop.promises}
	c.stop.stopWait = stopWait{}
}

// negotiation is the exchange in which the shards promise not to pass the step of a stop.
type negotiation struct {
	hold     hold          // what shards are asked to promise
	sent     time.Duration // when they were last asked; 0: not yet
	promises []promise     // by shard
	lead     uint64        // extra steps added to the target, doubled whenever a shard has already passed it
	raised   uint64        // number of the hold at which lead was last doubled
	// fence is the highest decision number at which a stop may still be committed that this or an earlier coordinator
	// proposed on the basis of the shards' promises. No new promises are requested until that number has been decided.
	fence uint64
	own   uint64 // number of this coordinator's latest decision
}

// stopWait is the wait for the checkpoint of a stop. It ends with the timeline.
type stopWait struct {
	since   time.Duration // when the job began to wait for the step of a decided stop; 0: it does not
	givenUp bool          // it no longer waits for its workers, and stops in place
	asked   bool          // an operator has asked for a stop
	back    bool          // the operator has given up the steps since the latest checkpoint
}
