package coord

import (
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
)

// proposals is the part of a coordinator that writes decisions to the store, one at a time.
type proposals struct {
	*core

	revision  uint64 // of the record with the decisions so far
	answer    []byte // the encoded record, cached while the number of decisions equals answered
	answered  uint64
	pending   *ledger.Decision
	asked     time.Duration // when pending was proposed
	unstored  string        // why the last proposal was not stored; else empty
	writes    storeWrites
	checked   time.Duration // when the last decision was proposed, or the record was last rechecked
	inherited uint64        // number of decisions when this coordinator started
	former    string        // the leader at that time
}

// inherit records that earlier coordinators made all decisions so far.
func (p *proposals) inherit() {
	p.inherited = p.led.N
	p.former = p.leader()
}

// propose numbers d and asks the driver to store rec, which is the job's record with d as its newest decision.
func (p *proposals) propose(d *ledger.Decision, rec *ledger.Record, now time.Duration) {
	d.N = p.led.N + 1
	d.Nonce = p.cfg.Nonce
	if d.Timeline == 0 {
		d.Timeline = p.led.Timeline
	}
	p.pending = d
	p.asked = now
	p.checked = now
	p.output(Out{Kind: Propose, Decision: d, Expect: p.revision, Tail: rec.Encode()})
}

// settle ends the proposal in flight and returns its decision, or nil if there was none.
func (p *proposals) settle(stored bool) *ledger.Decision {
	d := p.pending
	p.pending = nil
	if stored {
		p.unstored = ""
	}
	return d
}

// recheckEvery is how often a coordinator that has nothing to decide reads the job's record.
const recheckEvery = 5 * time.Second

// recheck requests that read if it is due. A write that timed out can reach the store at any later time, even after its
// coordinator has exited. Nobody announces such a decision, but a server that reads the record acts on it.
func (p *proposals) recheck(now time.Duration) {
	if p.pending == nil && now-p.checked >= recheckEvery {
		p.checked = now
		p.output(Out{Kind: Recheck})
	}
}

// setRevision records the revision at which the store holds the decisions so far.
func (p *proposals) setRevision(revision uint64) { p.revision = revision }

// setUnstored records why the store rejects writes. An empty reason means that it has accepted one.
func (p *proposals) setUnstored(why string) { p.unstored = why }

// sendDecisions replies to a process that lacks the decisions from m.Seq on. It sends the job's record, which
// summarizes all decisions.
func (p *proposals) sendDecisions(m *wire.Message, record func(*ledger.Decision) *ledger.Record) {
	if p.led.N == 0 || m.Seq > p.led.N {
		return
	}
	if p.answered != p.led.N {
		p.answer = record(nil).Encode()
		p.answered = p.led.N
	}
	h := p.header(wire.News)
	h.Seq = p.led.N
	o := Out{Kind: ToShard, Shard: int(m.Shard), H: h, Tail: p.answer}
	if m.Worker != "" {
		o.Kind = ToWorker
		o.Worker = m.Worker
	}
	p.output(o)
}

// deposed implements [Coordinator.Deposed].
func (p *proposals) deposed() bool { return !p.leads() && p.led.N > p.inherited }

func (p *proposals) dueLead() *ledger.Decision {
	if p.deposed() {
		return nil
	}
	return &ledger.Decision{Kind: ledger.Lead, Leader: p.cfg.Node}
}

const (
	// storeLateAfter is how long writes may fail or stay unanswered before the status names the store.
	storeLateAfter = 1500 * time.Millisecond
	// storeRetryGap is the longest pause between two attempts at the same write.
	storeRetryGap = 2 * time.Second
)

// storeWrites tracks whether the coordination store accepts the coordinator's writes, which are
// decisions and the incarnations of joining workers.
type storeWrites struct {
	accepted uint64        // grows with every accepted write
	since    time.Duration // when the oldest attempt since the last accepted write began; 0 if there is none
	last     time.Duration // when an attempt was last seen in flight
}

// observe notes on every tick whether writes succeed. incarnations is the sum of the workers' incarnations, and
// enlisting is true while another one is being written.
func (p *proposals) observe(incarnations uint64, enlisting bool, now time.Duration) {
	w, accepted := &p.writes, p.led.N+incarnations
	if accepted != w.accepted || now-w.last > storeRetryGap {
		w.accepted = accepted
		w.since = 0
	}
	if p.pending != nil || enlisting {
		w.last = now
		if w.since == 0 {
			w.since = max(now, 1)
		}
	}
}

// isLate reports whether writes have been attempted without success for [storeLateAfter].
func (p *proposals) isLate() bool {
	return p.writes.since != 0 && p.writes.last-p.writes.since >= storeLateAfter
}
