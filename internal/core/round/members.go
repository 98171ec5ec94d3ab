package round

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"tributary/internal/core/ledger"
)

// Members tracks the contributors to the next step, in a job whose steps close by decision. It follows the job's
// decisions and drafts the next ones. The coordinator, or a simulation, reports arrivals to the embedded [Quorum].
type Members struct {
	*Quorum
	cohorts Cohorts // if Places is 0, every step waits for all ranks and opens without a decision
	led     *ledger.State
}

// NewMembers returns a Members that continues from the current state of led. expected lists the late contributions that
// are still awaited, as in [ledger.Record.Expected].
func NewMembers(p StragglerPolicy, cohorts Cohorts, ranks int, led *ledger.State, expected []int64, now time.Duration) *Members {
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

// Draws reports whether the job samples clients for each round. Otherwise every step asks all ranks.
func (m *Members) Draws() bool { return m.cohorts.Places > 0 }

// IsOpen reports whether a step waits for contributions.
func (m *Members) IsOpen() bool { return m.led.Open || !m.Draws() }

// Decided updates m for decision d, which was just applied to the ledger. was is the ledger's state before d.
func (m *Members) Decided(d *ledger.Decision, was *ledger.State, now time.Duration) {
	switch d.Kind {
	case ledger.Begin:
		m.Settle(func(int) bool { return true }) // shards have dropped all contributions, including late ones
		m.askAll(now)
	case ledger.Open:
		m.Begin(d.Round, now)
	case ledger.Count:
		m.keepCounted(now)
	case ledger.Close:
		m.Settle(func(rank int) bool { return d.Member(rank).Worker != "" })
		m.askAll(now)
	case ledger.Abort:
		for rank := range was.Counted {
			if _, counted := was.Counts(rank); counted { // shards have accumulated it and no longer hold it
				m.Drop(rank)
			}
		}
		for rank := range m.places {
			if d.ListsFailure(rank) { // A straggler that has failed leaves its rank to another client.
				m.Drop(rank)
			}
		}
		m.AbortStep()
	case ledger.View:
		for rank := range d.Ranks {
			switch _, counted := m.led.Counts(rank); {
			case counted:
			case !m.led.In(rank) && m.Lost(rank): // A lost client counts as failed, and does not lower the quorum.
			case !m.led.In(rank) && m.invitesSite(rank): // The previous coordinator has lost it.
				if m.places[rank].state != coming {
					m.Ask(rank, now)
				}
				m.Lose(rank)
			case !m.led.In(rank):
				m.Drop(rank)
			case m.led.Since[rank] == d.View && m.IsOpen():
				m.Ask(rank, now)
			}
		}
	}
}

// invitesSite reports whether the open round has a registered client at rank.
func (m *Members) invitesSite(rank int) bool {
	return m.led.Open && len(m.led.Clients) > 0 && m.places[rank].state != absent
}

// askAll opens the next step for all active ranks. It does nothing in a job that samples clients, where an Open
// decision starts each round.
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

// keepCounted marks the ranks that the ledger has already counted as arrived, since their arrival may have been
// reported to a previous coordinator.
func (m *Members) keepCounted(now time.Duration) {
	for rank := range m.led.Counted {
		switch _, counted := m.led.Counts(rank); {
		case counted && slices.Contains(m.led.Empty, rank):
			m.Fail(rank, "failed", now)
		case counted:
			m.Arrive(rank, now)
		}
	}
}

// Opening returns a draft of the Open decision for the next round. The caller fills in Ranks with the workers.
func (m *Members) Opening() *ledger.Decision {
	return m.OpeningWithout(nil, m.cohorts.Places, m.cohorts.Places)
}

// OpeningWithout is like [Members.Opening] for a round that invites the given number of clients, none of them absent. If
// counted is smaller than that number, the round commits as soon as it has that many updates.
func (m *Members) OpeningWithout(absent map[int]bool, invited, counted int) *ledger.Decision {
	t, try := m.led.Next, m.NextTry()
	cohorts := m.cohorts
	cohorts.Places = invited
	r := cohorts.openingWithout(absent, m.Quorum, m.led.Round, t, try)
	if counted < invited {
		r.Enough = counted
	}
	return &ledger.Decision{Kind: ledger.Open, Step: t, View: m.led.View + 1, Round: r}
}

// PrivateOpening is like [Members.Opening] for a round of a private job, which invites the given clients.
func (m *Members) PrivateOpening(clients []int) *ledger.Decision {
	r := &ledger.Round{Step: m.led.Next, Clients: clients, Limit: m.p.Deadline.Milliseconds(), Private: true}
	return &ledger.Decision{Kind: ledger.Open, Step: r.Step, View: m.led.View + 1, Round: r}
}

// Close returns a draft of the Close decision for the open step. If late contributions count, it includes the version
// that each rank computed on, as returned by pulled, so that the decisions alone determine the result.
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
		if !ok { // a counted rank keeps its original worker, even if it was reassigned
			x = ledger.Counted{By: m.led.Ranks[rank], Pulled: pulled(rank)}
		}
		if d.Ranks[rank] = x.By; d.Pulled != nil {
			d.Pulled[rank] = x.Pulled
		}
	}
	return d
}

// Count returns a draft of the Count decision that lets shards accumulate the contributions that have arrived since the
// last one, or nil if there are none.
func (m *Members) Count(pulled func(rank int) uint64) *ledger.Decision {
	d := m.Close(pulled)
	d.Kind = ledger.Count
	for rank := range d.Ranks {
		if _, known := m.led.Counts(rank); known {
			d.Ranks[rank] = ledger.Member{}
		} else if m.Failure(rank) != "" {
			d.Empty = append(d.Empty, rank)
		}
	}
	if !slices.ContainsFunc(d.Ranks, func(m ledger.Member) bool { return m.Worker != "" }) {
		return nil
	}
	return d
}

// MaxTries is the number of failed attempts at one round after which the job halts.
const MaxTries = 10

// Abort returns a draft of the decision for a round in which too few clients finished: an Abort, which retries the
// round with other clients, or a Halt after [MaxTries] attempts. It returns nil if the job does not sample clients,
// because such a step keeps waiting.
func (m *Members) Abort() *ledger.Decision {
	r := m.led.Round
	switch {
	case !m.Draws():
		return nil
	case r.Try+1 < MaxTries:
		return &ledger.Decision{Kind: ledger.Abort, Step: r.Step}
	case m.failed > 0 && m.p.Quorum > 0:
		return &ledger.Decision{Kind: ledger.Halt, Step: r.Step, Reason: m.describeFailures()}
	}
	return &ledger.Decision{Kind: ledger.Halt, Step: r.Step, Reason: fmt.Sprintf(
		"round %d was opened %d times, and too few clients finished in time (%d of %d in the last attempt; %d are needed): try a smaller closing.quorum, a longer closing.deadline or a larger federated.invite",
		r.Step+1, MaxTries, m.here, len(r.Clients), cmp.Or(m.p.Quorum, r.Enough, min(m.p.Enough, len(r.Clients))))}
}
