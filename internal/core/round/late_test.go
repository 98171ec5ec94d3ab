package round

import (
	"testing"
	"time"

	"tributary/internal/core/ledger"
)

// Recent steps are known exactly; of older ones none that was missed passes for counted.
func TestAbsencesStayFew(t *testing.T) {
	const steps = 10_000
	missed := func(step uint64) bool { return step%5 >= 3 }
	var a Absences
	for step := range uint64(steps) {
		if missed(step) {
			a.Add(step)
		}
	}
	if len(a) > maxAbsences || a.Next(steps-2) != steps {
		t.Errorf("%d runs, the last one up to %d", len(a), a.Next(steps-2))
	}
	for step := range uint64(steps) {
		if recent := step > steps-5*(maxAbsences-1); a.Has(step) != missed(step) && (recent || missed(step)) {
			t.Fatalf("step %d: missed is %v", step, a.Has(step))
		}
	}
}

func TestOutcome(t *testing.T) {
	me, other := ledger.Member{Worker: "a", Incarnation: 2}, ledger.Member{Worker: "a", Incarnation: 1}
	d := &ledger.Decision{Kind: ledger.Close, Step: 5, Ranks: []ledger.Member{me, other, {}}}
	r := &ledger.Round{Step: 5, Clients: []int{7, 8, 9}, Asked: []uint64{5, 5, 3}}
	for c, want := range map[Contribution]Outcome{
		{me, 0, 6, 6}: Pending, {me, 0, 5, 5}: Counted, {me, 1, 5, 5}: Replaced, {me, 2, 5, 3}: Missed,
		{me, 2, 4, 3}: Missed, {me, 2, 2, 2}: Unknown, {me, 0, 4, 4}: Unknown,
	} {
		if got := c.Outcome(d, r); got != want {
			t.Errorf("%+v: outcome %d, want %d", c, got, want)
		}
	}
}

// Members that start from a record between two rounds keep the place of a late client.
func TestLateClientOutlivesCoordinator(t *testing.T) {
	p, cohorts := StragglerPolicy{Enough: 1, Late: true, MaxLag: 2}, Cohorts{Seed: 1, Clients: 100, Places: 2}
	led := &ledger.State{Timeline: 1}
	m := NewMembers(p, cohorts, 2, led, nil, 0)
	decide := func(d *ledger.Decision) {
		was := *led
		d.N = led.N + 1
		led.Apply(d)
		m.Decided(d, &was, 0)
	}
	first := m.Opening()
	first.Ranks = []ledger.Member{{Worker: "a"}, {Worker: "b"}}
	decide(first)
	m.Arrive(0, 0)
	decide(m.Close(first.Round.AskedFor))
	next := NewMembers(p, cohorts, 2, led, m.Expected(), 0).Opening().Round
	if next.Lags(0) || !next.Lags(1) || next.Client(1) != first.Round.Client(1) {
		t.Errorf("%+v follows %+v", next, first.Round)
	}
}

// Shards drop what they have staged when a timeline begins, so no contribution counts from before,
// not even a late one that had arrived for the very step at which it begins.
func TestTimelineForgetsLateArrivals(t *testing.T) {
	led := &ledger.State{}
	m := NewMembers(StragglerPolicy{Quorum: 1, Grace: time.Second, Late: true, MaxLag: 2}, Cohorts{}, 2, led, nil, 0)
	decide := func(d *ledger.Decision) {
		was := *led
		d.N = led.N + 1
		led.Apply(d)
		m.Decided(d, &was, 0)
	}
	decide(&ledger.Decision{Kind: ledger.View, View: 1, Ranks: []ledger.Member{{Worker: "a"}, {Worker: "b"}}})
	decide(&ledger.Decision{Kind: ledger.Begin, Timeline: 1})
	m.Arrive(1, 0)
	decide(m.Close(m.Asked))
	if m.Arrive(0, 0); m.Asked(0) != 0 || m.Due(time.Minute) != Closes {
		t.Fatal("rank 0 does not count late in step 1")
	}
	decide(&ledger.Decision{Kind: ledger.Begin, Timeline: 2, CutTimeline: 1, Step: 1})
	if m.Counts(0) || m.Asked(0) != 1 || m.Due(time.Minute) != Waits {
		t.Errorf("rank 0 counts: %v, asked for step %d; verdict %d", m.Counts(0), m.Asked(0), m.Due(time.Minute))
	}
}
