package shard

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
)

// heardLate are the pairs of rank and share that shard 0 told the coordinator last.
func (s *story) heardLate() map[int]float64 {
	late := map[int]float64{}
	for _, o := range slices.Backward(s.coord) {
		if o.H.Kind == wire.Awaited && o.H.Shard == 0 {
			x := make([]float64, o.H.Count)
			wire.CopyFloat64s(x, o.Tail)
			for i := 0; i < len(x); i += 2 {
				late[int(x[i])] = x[i+1]
			}
			break
		}
	}
	return late
}

// Of every 50 ms the others wait 30 for rank 2. It is named however steps close, and its
// name is gone ten seconds after it was late last.
func TestLate(t *testing.T) {
	for _, closing := range []round.Closing{streaming, byReduction, byDecision, decidedSums} {
		t.Run(fmt.Sprint(closing), func(t *testing.T) {
			cfg := sgdJob(t, 3, 2000)
			cfg.Closing = closing
			s := newStory(t, cfg, 2)
			step := uint64(0)
			run := func(seconds int, late time.Duration) {
				for range 20 * seconds {
					s.tick(50*time.Millisecond - late)
					s.push(s.contribute(1, step), s.contribute(0, step))
					s.tick(late)
					s.push(s.contribute(2, step))
					step++
				}
			}
			run(5, 30*time.Millisecond)
			if late := s.heardLate(); math.Abs(late[2]-0.3) > 0.07 || len(late) != 1 { // half of the ten seconds
				t.Errorf("after 5 s: %v", late)
			}
			run(8, 30*time.Millisecond)
			if late := s.heardLate(); math.Abs(late[2]-0.6) > 0.02 || len(late) != 1 {
				t.Errorf("after 13 s: %v", late)
			}
			run(12, 0)
			if late := s.heardLate(); len(late) != 0 {
				t.Errorf("when nobody is late any more: %v", late)
			}
			if total := s.shards[1].Stats().Awaited; len(total) != 3 || math.Abs(total[2]-13*0.6) > 0.1 || total[0] > 0.1 || total[1] > 0.1 {
				t.Errorf("in all %v", total)
			}
		})
	}
}

// Who stands still is named within three seconds. A worker's ranks are late together; one
// that serves all ranks keeps nobody waiting; and with staleness others go on for a while.
func TestLateWorker(t *testing.T) {
	cfg := sgdJob(t, 4, 100)
	s := newStory(t, cfg, 1)
	two := []ledger.Member{{Worker: "a", Incarnation: 1}, {Worker: "b", Incarnation: 1}, {Worker: "b", Incarnation: 1}, {Worker: "a", Incarnation: 1}}
	s.decide(ledger.Decision{Kind: ledger.View, View: 2, Ranks: two})
	pushAs := func(worker string, ranks ...int) {
		for _, r := range ranks {
			for _, e := range s.messages(s.contribute(r, 0)) {
				e.h.Worker, e.h.View = worker, 2
				s.send(e.to, e.h, e.payload)
			}
		}
	}
	pushAs("a", 0, 3)
	for range 60 {
		s.tick(50 * time.Millisecond)
	}
	if late := s.heardLate(); late[1] < 0.25 || len(late) != 1 {
		t.Errorf("b, which has two ranks, stands still for 3 s: %v", late)
	}
	all := slices.Repeat([]ledger.Member{{Worker: "a", Incarnation: 1}}, 4)
	s.decide(ledger.Decision{Kind: ledger.View, View: 3, Ranks: all})
	before := s.shards[0].Stats().Awaited[1]
	for range 60 {
		s.tick(50 * time.Millisecond)
	}
	if got := s.shards[0].Stats().Awaited[1]; got != before {
		t.Errorf("a worker alone is awaited for %v s", got-before)
	}

	cfg = sgdJob(t, 2, 100)
	cfg.Staleness = 2
	s = newStory(t, cfg, 1)
	for step := range uint64(3) {
		s.push(s.contribute(0, step))
		s.tick(time.Second)
		if late := s.shards[0].Stats().Awaited[1]; (late > 0) != (step == 2) {
			t.Errorf("with staleness 2, rank 0 having made %d steps, rank 1 was awaited for %v s", step+1, late)
		}
	}
}

// No rank waits for another in an asynchronous job, so none is a straggler.
func TestAsynchronousJobHasNoStragglers(t *testing.T) {
	cfg := sgdJob(t, 2, 10)
	cfg.Closing = async
	s := newStory(t, cfg, 1)
	for step := range uint64(3) {
		s.push(s.contribute(0, step))
		s.tick(time.Second)
	}
	if late, total := s.heardLate(), s.shards[0].Stats().Awaited; len(late) > 0 || total != nil {
		t.Errorf("the stragglers are %v, with the totals %v", late, total)
	}
}
