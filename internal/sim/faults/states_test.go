package faults

import (
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/round"
	"tributary/internal/test/tier"
	"tributary/job"
)

// kindsOfStates lists the kinds of plans whose states take different paths through a shard.
var kindsOfStates = map[string]func(*Plan) bool{
	"streaming":          func(p *Plan) bool { return p.Closing == round.Closing{} },
	"by reduction":       func(p *Plan) bool { return p.Closing == round.Closing{Sums: true} },
	"by decision":        func(p *Plan) bool { return p.Closing.Who == round.Decided && p.Clients == 0 && p.Stride == 0 },
	"asynchronous":       func(p *Plan) bool { return p.Closing.Who == round.Each },
	"staleness":          func(p *Plan) bool { return p.Staleness > 0 },
	"rounds":             func(p *Plan) bool { return p.Clients > 0 },
	"registered clients": func(p *Plan) bool { return p.MinAvailable > 0 },
	"nodes":              func(p *Plan) bool { return p.Stride > 0 },
	"bodies":             func(p *Plan) bool { return p.StateHead > 0 },
}

// TestStatesInPieces runs plans of every kind whose states travel in pieces. FAULT_FROM and FAULT_SEEDS choose the first
// seed, and the number of plans of each kind.
func TestStatesInPieces(t *testing.T) {
	each := uint64(1)
	if tier.IsLong() {
		each = 10
	}
	var total Counts
	done := map[uint64]bool{}
	for kind, matches := range kindsOfStates {
		from, left := number(t, "FAULT_FROM", 1), number(t, "FAULT_SEEDS", each)
		for seed := from; left > 0; seed++ {
			if seed > from+100_000 {
				t.Fatalf("too few plans have pieces and %s", kind)
			}
			if p := NewPlan(seed); p.Piece == 0 || !matches(&p) {
				continue
			}
			if left--; done[seed] {
				continue
			}
			done[seed] = true
			r := Run(seed, nil)
			if total.add(&r.Counts); !r.OK {
				t.Errorf("seed %d: %s\n\t%s\n\treplay: %s", r.Seed, r.Plan, r.Fault, r.Replay)
			}
		}
	}
	t.Logf("%d plans: %d pieces, %d states taken over, %d timelines", len(done), total.StatePieces, total.StatesHanded, total.Timelines)
	if total.StatePieces == 0 || total.StatesHanded == 0 {
		t.Error("no piece was sent, or no state was taken over")
	}
}

// If messages are slow but none is lost, every piece of a state is sent once, however many probes there are.
func TestSlowLinkCarriesEachPieceOnce(t *testing.T) {
	for _, closing := range []round.Closing{{}, {Sums: true}, {Who: round.Decided}} {
		p := quietPlan(closing, true)
		p.RankState, p.Piece = true, 1
		want := uint64(p.Ranks) * p.Steps * uint64(len("rank 0 step 1: 0123456789abcdef"))
		fast := play(t, p).StatePieces
		p.Faults.MinDelay, p.Faults.MaxDelay = 700*time.Millisecond, 700*time.Millisecond
		if slow := play(t, p).StatePieces; fast != want || slow != want {
			t.Errorf("%v: %d pieces over a fast network and %d over a slow one, want %d", closing, fast, slow, want)
		}
	}
}

func TestOnlyTheStateOfAMovedRankMayBeGone(t *testing.T) {
	for name, c := range map[string]struct {
		since  uint64
		err    error
		broken bool
	}{
		"gone after a move":   {since: 3, err: wire.ErrGone},
		"gone without a move": {since: 2, err: wire.ErrGone, broken: true},
		"empty after a move":  {since: 3, broken: true},
	} {
		w := &world{}
		w.plan.OnLoss = job.Shrink
		w.auth.led.Since = []uint64{c.since}
		a := audit{w: w, clients: clientStates{kept: map[int][]keptState{0: {{state: "counted"}}}}}
		x := &worker{begun: begun{view: 2}}
		x.todo.Ranks = []int{0}
		x.todo.Clients = []int{0}
		a.stateLoaded(x, 0, nil, c.err)
		if (w.fault != "") != c.broken {
			t.Errorf("%s: the fault is %q", name, w.fault)
		}
	}
}
