package coord

import (
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
)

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
	// barrier is the step before which the shards wait for a handover, unless a stop is underway; 0: there is none.
	barrier uint64
}

// hold is a request that all shards promise not to close any step from step on; [protocol.Latest] cancels earlier
// promises. Its number n increases, so that shards can ignore a delayed copy of an earlier request.
type hold struct{ n, step uint64 }

// promise is a shard's latest reply to a hold.
type promise struct {
	answered uint64 // the number of that hold
	held     bool   // the shard closes no step from at on
	at       uint64
	reached  bool // it waits before that step, and can be handed over
}

// holdAgain is how long the coordinator waits for a reply to a hold before it resends it.
const holdAgain = 200 * time.Millisecond

// maxStopLead is the maximum number of steps by which a stop's target is set ahead of a shard.
const maxStopLead = 1 << 16

// askHold sends the current hold to the shards that have not answered it yet. It rounds the target of a new stop up to a
// whole update.
func (st *stopping) askHold(now time.Duration) {
	if st.led.N < st.fence {
		return
	}
	want := uint64(protocol.Latest)
	if st.wanted {
		if !st.led.Stopped {
			st.at = min(st.roundUp(st.at), st.lastStep())
		}
		want = st.at
	} else if st.holdsAtBarrier() {
		want = st.barrier
	}
	if st.hold.n == 0 || st.hold.step != want {
		st.hold = hold{st.hold.n + 1, want}
		st.sent = 0
	}
	if st.sent != 0 && now-st.sent <= holdAgain {
		return
	}
	st.sent = max(now, 1)
	for i, p := range st.promises {
		if p.answered != st.hold.n {
			h := st.header(wire.Hold)
			h.Shard = uint32(i)
			h.Seq = st.hold.n
			h.Step = st.hold.step
			h.Known = st.led.N
			wire.Holder{Nonce: st.cfg.Nonce, OwnDecision: st.own}.Put(&h)
			st.output(Out{Kind: ToShard, Shard: i, H: h})
		}
	}
}

// resendHold makes the next tick ask the shards that have not answered.
func (st *stopping) resendHold() { st.sent = 0 }

// handleHeld processes a shard's reply to a hold, and moves the target step ahead if the shard has already passed it.
func (st *stopping) handleHeld(m *wire.Message) {
	if m.Seq > st.hold.n { // the reply is to an earlier coordinator's hold
		st.hold.n = m.Seq + 1
		st.resendHold()
		if m.Step != protocol.Latest {
			st.fence = st.led.N + 1
		}
		return
	}
	if m.Seq != st.hold.n || m.Step != st.hold.step {
		return
	}
	held := m.Free <= m.Step && !st.interrupts(m)
	if st.led.Stopped { // The job stops in place.
		held = m.Lo <= m.Step
	}
	st.promises[m.Shard] = promise{answered: m.Seq, held: held, at: m.Step, reached: wire.StandstillOf(&m.Header).Reached}
	if held || st.led.Stopped {
		return
	}
	// The shard keeps training until the next hold arrives, so double the lead each time, or a fast job is never
	// caught. Double it only once per hold: otherwise a job with many shards would run on for thousands of steps.
	if st.raised != st.hold.n {
		st.raised = st.hold.n
		st.lead = max(1, 2*st.lead)
	}
	later := m.Free + min(st.lead, maxStopLead)
	if st.holdsAtBarrier() {
		st.barrier = max(st.barrier, st.roundUp(later))
		return
	}
	st.at = max(st.at, later)
}

// interrupts reports whether the reply m shows that workers are already computing the step at which a patient stop was to
// hold the job. They would compute it again after the move, so the stop takes a later step. So does a stop whose notice
// is long enough.
func (st *stopping) interrupts(m *wire.Message) bool {
	hasTime := m.Lo == m.Step && st.noticeAllows(st.roundUp(m.Step+1), st.awake)
	canWait := st.wanted && (st.kind.isPatient() || hasTime) && m.Step < min(st.cfg.Steps, st.lastStep())
	return canWait && st.cfg.Closing.Who == round.Everybody && m.Free == m.Step
}

// voidPromises stops relying on what the shards have promised so far.
func (st *stopping) voidPromises() {
	for i := range st.promises {
		st.promises[i].held = false
	}
}

// allHeld reports whether every shard has promised to stop at or before the target step.
func (st *stopping) allHeld() bool {
	mayPass := func(p promise) bool { return !p.held || p.at > st.at }
	return st.hold.step == st.at && !slices.ContainsFunc(st.promises, mayPass)
}

// noteProposal records that decision d may be committed from now on, even if the store does not confirm it.
func (st *stopping) noteProposal(d *ledger.Decision) {
	if d.Kind == ledger.Stop || d.IsHandover() {
		st.fence = d.N
	}
}

// noteAuthor records which coordinator made decision d. After a decision of another one, the shards accept that one's
// holds, so their earlier promises no longer count.
func (st *stopping) noteAuthor(d *ledger.Decision) {
	if d.Nonce == st.cfg.Nonce {
		st.own = d.N
		return
	}
	st.askAnew()
}

// askAnew makes all shards renew their promises.
func (st *stopping) askAnew() {
	if st.hold.n > 0 { // A new number outdates the replies that are still on their way.
		st.hold.n = st.hold.n + 1
		st.sent = 0
	}
	st.voidPromises()
}

// dueFence returns a decision that merely repeats the current rank assignment, if one is needed to use up a decision
// number at which an obsolete stop could still be committed. Otherwise it returns nil.
func (st *stopping) dueFence() *ledger.Decision {
	if st.led.N >= st.fence {
		return nil
	}
	return st.repeatedView()
}
