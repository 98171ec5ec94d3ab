package round

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"tributary/ledger"
)

// Members are those of the step that closes next by decision. They follow the job's decisions and
// draft the next ones; the coordinator, or a simulation, says who has arrived.
type Members struct {
	*Quorum
	cohorts Cohorts // no Places: every step asks all ranks, and opens without a decision
	led     *ledger.State
}

// NewMembers continues from what led holds now, with the late contributions that its record expects.
func NewMembers(p Patience, cohorts Cohorts, ranks int, led *ledger.State, expected []int64, now time.Duration) *Members {
	m := &Members{NewQuorum(p, ranks), cohorts, led}
	m.Expect(expected, now)
	if led.Open {
		m.Begin(led.Round, now)
		m.keepCounted(now)
	}
	if led.Timeline > 0 {
		m.askAll(now)
	}
	return m
}

// Draws reports whether rounds draw clients, in place of steps that ask every rank.
func (m *Members) Draws() bool { return m.cohorts.Places > 0 }

// IsOpen reports whether a step waits for contributions.
func (m *Members) IsOpen() bool { return m.led.Open || !m.Draws() }

// Decided follows a decision that was just applied to the ledger, which held was before.
func (m *Members) Decided(d *ledger.Decision, was *ledger.State, now time.Duration) {
	switch d.Kind {
	case ledger.Begin:
		m.Settle(func(int) bool { return true }) // shards have dropped all, late contributions too
		m.askAll(now)
	case ledger.Open:
		m.Begin(d.Round, now)
	case ledger.Count:
		m.keepCounted(now)
	case ledger.Close:
		m.Settle(func(rank int) bool { return d.Member(rank).Worker != "" })
		m.askAll(now)
	case ledger.Void:
		for rank := range was.Counted {
			if _, counted := was.Counts(rank); counted { // shards have added it, and forgotten it
				m.Drop(rank)
			}
		}
		m.Void()
	case ledger.View:
		for rank := range d.Ranks {
			switch _, counted := m.led.Counts(rank); {
			case counted:
			case !m.led.In(rank):
				m.Drop(rank)
			case m.led.Since[rank] == d.View && m.IsOpen():
				m.Ask(rank, now)
			}
		}
	}
}

// askAll opens the next step, unless a decision has to.
func (m *Members) askAll(now time.Duration) {
	if m.Draws() {
		return
	}
	t := m.led.Next
	m.Open(t, func(rank int) (uint64, bool) {
		if m.Stays(rank, t) {
			return m.Asked(rank), m.led.In(rank)
		}
		return t, m.led.In(rank)
	}, m.Limit(), now)
}

// keepCounted takes the ranks that are counted as arrived: another coordinator may have heard of them.
func (m *Members) keepCounted(now time.Duration) {
	for rank := range m.led.Counted {
		if _, counted := m.led.Counts(rank); counted {
			m.Arrive(rank, now)
		}
	}
}

// Opening drafts the decision that opens the next round. The caller adds the workers, as Ranks.
func (m *Members) Opening() *ledger.Decision {
	t, try := m.led.Next, uint64(0)
	if r := m.led.Round; r != nil && r.Step == t {
		try = r.Try + 1
	}
	return &ledger.Decision{Kind: ledger.Open, Step: t, View: m.led.View + 1, Round: m.cohorts.Opening(m.Quorum, m.led.Round, t, try)}
}

// Close drafts the decision that closes the open step. Where late contributions count it names the
// version that each was computed on, so that the result follows from decisions alone.
func (m *Members) Close(pulled func(rank int) uint64) *ledger.Decision {
	d := &ledger.Decision{Kind: ledger.Close, Step: m.led.Next, Ranks: make([]ledger.Member, len(m.places))}
	if m.p.Late {
		d.Pulled = make([]uint64, len(d.Ranks))
	}
	for rank := range d.Ranks {
		if !m.Counts(rank) {
			continue
		}
		x, ok := m.led.Counts(rank)
		if !ok { // else another worker may serve the rank now
			x = ledger.Counted{By: m.led.Ranks[rank], Pulled: pulled(rank)}
		}
		if d.Ranks[rank] = x.By; d.Pulled != nil {
			d.Pulled[rank] = x.Pulled
		}
	}
	return d
}

// Count drafts the decision that lets shards accumulate what has arrived since the last one; nil
// if nothing has.
func (m *Members) Count(pulled func(rank int) uint64) *ledger.Decision {
	d := m.Close(pulled)
	d.Kind = ledger.Count
	for rank := range d.Ranks {
		if _, known := m.led.Counts(rank); known {
			d.Ranks[rank] = ledger.Member{}
		}
	}
	if !slices.ContainsFunc(d.Ranks, func(m ledger.Member) bool { return m.Worker != "" }) {
		return nil
	}
	return d
}

// MaxTries is how often a round is opened before the job halts.
const MaxTries = 10

// Abort drafts the decision that ends a round to which too few clients came: it is opened again,
// with others, or the job halts. It is nil for a step that asks every rank, which keeps waiting.
func (m *Members) Abort() *ledger.Decision {
	r := m.led.Round
	switch {
	case !m.Draws():
		return nil
	case r.Try+1 < MaxTries:
		return &ledger.Decision{Kind: ledger.Void, Step: r.Step}
	}
	return &ledger.Decision{Kind: ledger.Halt, Step: r.Step, Reason: fmt.Sprintf(
		"round %d was opened %d times, and each time too few clients were done in time (%d of %d, the last time, and it takes %d): want a smaller closing.quorum, a longer closing.deadline or a larger federated.invite",
		r.Step+1, MaxTries, m.here, len(r.Clients), cmp.Or(m.p.Quorum, m.p.Enough))}
}
