package fedopt

import (
	"math"
	"testing"
	"time"

	"tributary/internal/core/aggregate"
	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/layout"
	"tributary/optim"
)

// A buffered job, with clients that take 1 to 9 seconds, all of which push the same
// delta: whatever versions a buffer mixes, it moves the model by one delta, weighed by how
// old they are. Nothing counts twice, and nobody waits for the slowest.
func TestBuffered(t *testing.T) {
	const k, rounds, delta = 4, 50, 0.25
	s, err := Find("FedBuff")
	if err != nil {
		t.Fatal(err)
	}
	l, err := layout.New([]layout.Tensor{{Name: "x", Shape: []int{5}}}, 2)
	if err != nil {
		t.Fatal(err)
	}
	places := int(k * s.Invite)
	rule, err := optim.New[float64](s.Rule, s.Hyper)
	if err == nil {
		rule, err = optim.OfDelta(rule)
	}
	if err != nil {
		t.Fatal(err)
	}
	weigh, err := aggregate.New[float64](s.Aggregate, places)
	if err != nil {
		t.Fatal(err)
	}
	server := optim.NewRunner(rule, l, make([]float64, l.P), optim.RunnerOptions{})
	agg := aggregate.NewRunner(aggregate.InFixedPoint(weigh, 1, 0), l, aggregate.RunnerOptions{Ranks: places})

	gate := round.NewQuorum(round.StragglerPolicy{Enough: k, Late: true, MaxLag: 10}, places)
	who := round.Cohorts{Seed: 3, Clients: 30, Places: places}
	var last *ledger.Round
	now, done := time.Duration(0), make([]time.Duration, places)
	counted, old := map[[2]uint64]bool{}, 0
	for step := range uint64(rounds) {
		last = who.Opening(gate, last, step, 0)
		gate.Begin(last, now)
		for rank, client := range last.Clients {
			if !last.Lags(rank) {
				done[rank] = now + time.Duration(1+client%9)*time.Second
			}
		}
		for ; gate.Due(now) == round.Waits; now += time.Second / 2 {
			for rank := range done {
				if done[rank] <= now {
					gate.Arrive(rank, now)
				}
			}
		}
		var cs []aggregate.Contribution[float64]
		want := 0.0
		for rank, client := range last.Clients {
			if !gate.Counts(rank) {
				continue
			}
			age := step - gate.Asked(rank)
			if id := [2]uint64{uint64(client), gate.Asked(rank)}; counted[id] {
				t.Fatalf("what client %d made of version %d counts twice", id[0], id[1])
			} else if counted[id] = true; age > 0 {
				old++
			}
			c := aggregate.Contribution[float64]{Meta: aggregate.Meta{Rank: rank, Examples: float64(1 + client), Staleness: age}}
			c.G[optim.Delta] = []float64{delta, delta, delta, delta, delta}
			cs, want = append(cs, c), want+delta/math.Sqrt(1+float64(age))/k
		}
		if len(cs) != k {
			t.Fatalf("round %d counts %d, want %d", step, len(cs), k)
		}
		before := server.Params()[4]
		in, err := agg.Step(cs)
		if err != nil {
			t.Fatal(err)
		}
		in.LR = 1
		server.Step(in)
		if got := server.Params()[4] - before; math.Abs(got-want) > 1e-13 {
			t.Fatalf("round %d moved by %v, want %v", step, got, want)
		}
	}
	if old < rounds || now > rounds*4*time.Second {
		t.Errorf("%d rounds counted %d old contributions and took %v: want one each, and no waiting for the slowest", rounds, old, now)
	}
}
