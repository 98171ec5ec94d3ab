package shard

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
	"tributary/internal/core/snapshot"
	"tributary/optim"
)

// cutJobs are jobs with everything that a cut must hold.
func cutJobs(t *testing.T) map[string]Config {
	base := sgdJob(t, 3, 8)
	base.CutEvery, base.RankState = 2, true
	jobs := map[string]Config{}
	add := func(name string, f func(*Config)) {
		c := base
		f(&c)
		jobs[name] = c
	}
	add("streaming", func(*Config) {})
	add("streaming, stale", func(c *Config) { c.Staleness = 2 })
	add("lamb", func(c *Config) { c.Closing, c.Rule = byReduction, newRule(t, "lamb", nil) })
	add("all sums", func(c *Config) { c.Closing, c.Rule = byReduction, sumsRule{} })
	// Two phases; gradients at two versions; slots that only some tensors have.
	for _, name := range []string{"sam", "oasis", "spider", "adafactor", "muon"} {
		add(name, func(c *Config) { c.Closing, c.Rule = byReduction, newRule(t, name, nil) })
	}
	add("lamb, by decision", func(c *Config) { c.Closing, c.Rule = decidedSums, newRule(t, "lamb", nil) })
	add("by decision", func(c *Config) { c.Closing = byDecision })
	add("error feedback", func(c *Config) { c.Closing, c.Push = byDecision, wire.TopK })
	add("rounded at random, handed out in bf16", func(c *Config) { c.Push, c.Pull = wire.Int8, wire.BF16 })
	add("asynchronous", func(c *Config) { c.Closing, c.Staleness = async, -1 })
	add("aggregation", func(c *Config) { c.Closing, c.Agg = byReduction, newAllWays(0) })
	for _, name := range aggregate.Names() {
		if agg, err := aggregate.New[float32](aggregate.Config{Rule: name}, base.Ranks); err == nil && (len(agg.Spec().Slots) > 0 || agg.Spec().State > 0) {
			add(name, func(c *Config) { c.Closing, c.Agg = byReduction, agg })
		}
	}
	return jobs
}

func stateOf(rank int, step uint64) []byte {
	return fmt.Appendf(nil, "rank %d before step %d", rank, step)
}

// withStates pushes step t of all ranks, and the state that each has after it.
func (s *story) withStates(t uint64) {
	s.t.Helper()
	for r := range s.cfg.Ranks {
		s.state(r, t+1)
		s.push(s.contribute(r, t))
	}
}

func (s *story) state(rank int, step uint64) {
	s.t.Helper()
	k := rank % len(s.shards)
	b, m := stateOf(rank, step), s.shards[k].led.Ranks[rank]
	s.send(k, wire.Header{Kind: wire.State, Job: testJob, Timeline: s.shards[k].led.Timeline, View: s.shards[k].led.View,
		Shard: uint32(k), Epoch: s.shards[k].cfg.Epoch,
		Rank: uint32(rank), Step: step, Worker: m.Worker, Incarnation: m.Incarnation, CRC: wire.Checksum(b)}, b)
	s.settle()
}

// version is how far all shards are.
func (s *story) version() uint64 {
	if s.cfg.Closing == async {
		lo, _ := s.shards[0].closer.Steps()
		return lo
	}
	lo, _ := s.shards[0].Versions()
	return lo
}

// A cut taken on some number of shards goes on, on any other, with the bits of
// the run that was never interrupted.
func TestCheckpointOntoOtherShards(t *testing.T) {
	for name, cfg := range cutJobs(t) {
		t.Run(name, func(t *testing.T) {
			whole := newStory(t, cfg, 3)
			for step := range cfg.Steps {
				whole.withStates(step)
			}
			for _, from := range []int{1, 3, 7} {
				first := newStory(t, cfg, from)
				for step := range uint64(5) { // beyond the cut at 4
					first.withStates(step)
				}
				id := ledger.CheckpointID{Timeline: 1, Step: 4}
				if first.saved[id] != from {
					t.Fatalf("%d of %d shards saved the cut at step 4", first.saved[id], from)
				}
				if _, early := first.checkpoints[ledger.CheckpointID{Timeline: 1, Step: 5}]; early {
					t.Errorf("a cut at step 5 in a job with one every 2")
				}
				for _, to := range []int{1, 2, 7} {
					second := newStory(t, cfg, to)
					second.checkpoints, second.saved = map[ledger.CheckpointID][]snapshot.Section{id: first.checkpoints[id]}, map[ledger.CheckpointID]int{}
					second.closed = 4
					second.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 2, CutTimeline: 1, Step: 4, Epochs: second.epochs()})
					if v := second.version(); v != 4 {
						t.Fatalf("restored at step %d, want 4", v)
					}
					if cfg.Staleness <= 0 {
						second.asks(4)
					}
					for step := uint64(4); step < cfg.Steps; step++ {
						second.withStates(step)
					}
					sameBits(t, fmt.Sprintf("from %d shards onto %d: parameters", from, to), second.parameters(), whole.parameters())
					for i, sl := range cfg.Rule.Spec().Slots {
						if sl.Class == optim.Element {
							part := func(sh *Shard) []float32 { return sh.slotVector(i) }
							sameBits(t, "slot "+sl.Name, second.vector(part), whole.vector(part))
						}
					}
					second.balanced()
				}
			}
		})
	}
}

// asks fails unless the shards hand out the states that ranks had at step v.
func (s *story) asks(v uint64) {
	s.t.Helper()
	for r := range s.cfg.Ranks {
		k := r % len(s.shards)
		s.send(k, wire.Header{Kind: wire.AskState, Job: testJob, Timeline: s.shards[k].led.Timeline, Shard: uint32(k), Epoch: s.shards[k].cfg.Epoch,
			Rank: uint32(r), Step: v, Worker: "w0"}, nil)
		if h, want := s.last(), stateOf(r, v); h.Kind != wire.State || h.Code != wire.OK || h.CRC != wire.Checksum(want) {
			s.t.Errorf("state of rank %d at step %d: %+v", r, v, h)
		}
	}
}

// A snapshot is of one step although training goes on while it is taken, and
// none of it is the shard's memory.
func TestCheckpointIsOfOneStep(t *testing.T) {
	cfg := sgdJob(t, 1, 8)
	cfg.CutEvery, cfg.Staleness = 2, 2
	s := newStory(t, cfg, 1)
	x := newTwin(cfg)
	// Chunk 9 stays at step 0 while the others reach step 3.
	var late []envelope
	for step := range uint64(3) {
		for _, m := range s.messages(s.contribute(0, step)) {
			if m.h.Chunk == 9 {
				late = append(late, m)
				continue
			}
			s.send(m.to, m.h, m.payload)
		}
	}
	id := ledger.CheckpointID{Timeline: 1, Step: 2}
	if len(s.checkpoints[id]) != 0 {
		t.Fatal("the cut is complete without chunk 9")
	}
	for _, m := range late {
		s.send(m.to, m.h, m.payload)
	}
	s.at(3)
	x.step(s.contribute(0, 0))
	params := map[int][]float32{1: x.r.Params()}
	x.step(s.contribute(0, 1))
	params[2] = x.r.Params()
	moments := x.r.Slot("momentum")
	if moments == nil {
		moments = x.r.Slot(cfg.Rule.Spec().Slots[0].Name)
	}
	check := func() {
		got := map[string][]float32{}
		for _, p := range s.checkpoints[id] {
			if p.F32 != nil {
				got[p.Name] = append(got[p.Name], make([]float32, max(0, p.Hi-len(got[p.Name])))...)
				copy(got[p.Name][p.Lo:p.Hi], p.F32)
			}
		}
		sameBits(t, "params of the cut", got["params"], params[2])
		sameBits(t, "params-1 of the cut", got["params-1"], params[1])
		sameBits(t, "slot of the cut", got["slot/"+cfg.Rule.Spec().Slots[0].Name], moments)
	}
	check()
	s.step(3)
	s.step(4)
	check()
}

// What a cut lacks is named, and nothing is trained on it.
func TestRestoreLacks(t *testing.T) {
	for name, cfg := range cutJobs(t) {
		first := newStory(t, cfg, 3)
		for step := range uint64(4) {
			first.withStates(step)
		}
		id := ledger.CheckpointID{Timeline: 1, Step: 4}
		names := map[string]bool{}
		for _, p := range first.checkpoints[id] {
			names[p.Name] = true
		}
		for lacking := range names {
			if strings.HasPrefix(lacking, "rank") || strings.HasPrefix(lacking, "residual/") || strings.HasPrefix(lacking, "params-") {
				continue // a job goes on without
			}
			second := newStory(t, cfg, 1)
			second.checkpoints = map[ledger.CheckpointID][]snapshot.Section{id: slices.DeleteFunc(slices.Clone(first.checkpoints[id]),
				func(p snapshot.Section) bool { return p.Name == lacking })}
			second.coord = nil
			second.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 2, CutTimeline: 1, Step: 4, Epochs: second.epochs()})
			if len(second.coord) != 1 || second.coord[0].H.Kind != wire.Report || second.coord[0].H.Code != wire.ErrGone ||
				!strings.Contains(second.coord[0].H.Text, lacking) {
				t.Errorf("%s: restored without %s: %+v", name, lacking, second.coord)
				continue
			}
			second.step(4)
			if h := second.last(); h.Code != wire.ErrBusy {
				t.Errorf("%s: push to a shard that is not restored: %+v", name, h)
			}
		}
	}
}

// heard fails unless the last report to the coordinator has the code and text.
func (s *story) heard(code wire.Code, text string) {
	s.t.Helper()
	for _, o := range slices.Backward(s.coord) {
		if o.H.Kind == wire.Report {
			if o.H.Code != code || !strings.Contains(o.H.Text, text) {
				s.t.Errorf("the coordinator heard %v, %q, want %v, %q", o.H.Code, o.H.Text, code, text)
			}
			return
		}
	}
	s.t.Errorf("the coordinator did not hear %q", text)
}

// A damaged cut makes the coordinator choose another.
func TestCheckpointFailed(t *testing.T) {
	cfg := sgdJob(t, 1, 2)
	s := newStory(t, cfg, 2)
	s.coord = nil
	s.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 2, CutTimeline: 1, Step: 2, Epochs: s.epochs()})
	s.heard(wire.ErrGone, `section "params" lacks 40 values`)
	s.coord = nil
	s.do(1, s.shards[1].CheckpointNotLoaded(ledger.CheckpointID{Timeline: 1, Step: 1}, true, errors.New("old news"), s.now))
	if len(s.coord) != 0 {
		t.Errorf("heard of a cut that nobody needs: %+v", s.coord)
	}
}

// A cut that cannot be written is written again until there is room. The coordinator hears
// why, and the shard takes no more steps than with a slow disk.
func TestCheckpointNotSaved(t *testing.T) {
	cfg := sgdJob(t, 1, 10)
	cfg.CutEvery = 2
	s := newStory(t, cfg, 1)
	sh := s.shards[0]
	s.keepCheckpoints = true
	for step := range uint64(3) {
		s.step(step)
	}
	id := ledger.CheckpointID{Timeline: 1, Step: 2}
	if sh.checkpoints.writing == nil || sh.checkpoints.writing.Cut != id {
		t.Fatalf("being written: %+v", sh.checkpoints.writing)
	}
	tick := func() (again int) {
		s.now += idleEvery
		outs := slices.Clone(sh.Tick(s.now))
		for _, o := range outs {
			if o.Kind == SaveCheckpoint && o.Cut == id {
				again++
			}
			if o.Kind == ToCoord {
				s.coord = append(s.coord, o)
			}
		}
		return again
	}
	for range 3 {
		s.coord = nil
		sh.CheckpointNotSaved(id, errors.New("disk full"))
		n, from := 0, s.now
		for ; n == 0 && s.now < from+time.Minute; n = tick() {
		}
		if took := s.now - from; n != 1 || took < resaveEvery || took > 2*resaveEvery {
			t.Errorf("tried again %d times after %v", n, took)
		}
		s.heard(wire.OK, "cannot save the checkpoint at step 2: disk full")
	}
	s.do(0, sh.CheckpointSaved(id, s.now))
	s.coord = nil
	tick()
	s.heard(wire.OK, "")
	if _, ok := sh.checkpoints.saving[id]; !ok {
		t.Error("the coordinator is not told that the cut is saved")
	}
}

// A cut that cannot be read now is read later. Meanwhile the coordinator hears
// why the shard stands still.
func TestAwayCheckpoint(t *testing.T) {
	cfg := sgdJob(t, 1, 4)
	cfg.CutEvery = 2
	s := newStory(t, cfg, 1)
	s.step(0)
	s.step(1)
	id, sh := ledger.CheckpointID{Timeline: 1, Step: 2}, s.shards[0]
	away := errors.New("no such folder")
	begin := ledger.Decision{N: sh.led.N + 1, Kind: ledger.Begin, Timeline: 2, CutTimeline: 1, Step: 2, Epochs: s.epochs()}
	sh.Handle(wire.NewMessage(wire.Header{Kind: wire.News, Job: testJob, Seq: begin.N}, begin.Encode(), func() {}), s.now)
	loads := func(outs []Out) (n int) {
		for _, o := range outs {
			if o.Kind == LoadCheckpoint && o.Cut == id {
				n++
			}
			if o.Kind == ToCoord {
				s.coord = append(s.coord, o)
			}
		}
		return n
	}
	if n := loads(sh.Tick(s.now + idleEvery)); n != 0 {
		t.Errorf("%d more attempts while the first is under way", n)
	}
	s.heard(wire.ErrBusy, "")
	s.now += idleEvery
	for range 3 {
		loads(sh.CheckpointNotLoaded(id, false, away, s.now))
		n, from := 0, s.now
		for ; n == 0 && s.now < from+time.Minute; s.now += idleEvery / 10 {
			n += loads(sh.Tick(s.now))
		}
		if took := s.now - from; n != 1 || took < rereadEvery || took > 2*rereadEvery {
			t.Errorf("tried again after %v", took)
		}
		s.heard(wire.ErrBusy, "no such folder")
	}
	s.do(0, sh.CheckpointLoaded(id, s.checkpoints[id], s.now))
	if v := s.version(); sh.phase != running || v != 2 {
		t.Errorf("at step %d after the cut was read", v)
	}
}

// Beside a slow disk one cut is written and one waits; then the step does, until
// there is room, however steps close.
func TestSlowDisk(t *testing.T) {
	for name, cfg := range cutJobs(t) {
		cfg.CutEvery, cfg.RankState, cfg.Steps = 2, false, 12
		s := newStory(t, cfg, 1)
		s.keepCheckpoints = true
		sh, writing := s.shards[0], []ledger.CheckpointID{}
		for step := range uint64(12) {
			for s.version() < step { // the disk is done with a cut
				next := ledger.CheckpointID{Timeline: 1, Step: uint64(2 * (len(writing) + 1))}
				if s.checkpoints[next] == nil || s.checkpoints[ledger.CheckpointID{Timeline: 1, Step: next.Step + 2}] != nil {
					t.Fatalf("%s: at step %d of %d it does not write the cut at step %d alone", name, s.version(), step, next.Step)
				}
				if under := len(sh.checkpoints.pending) - 1; under > 1+max(0, cfg.Staleness) {
					t.Errorf("%s: %d cuts wait at step %d", name, under, step)
				}
				s.tick(time.Second)
				s.heard(wire.OK, "to write the checkpoint before the next one")
				writing = append(writing, next)
				s.do(0, sh.CheckpointSaved(next, s.now))
				s.settle()
			}
			s.step(step)
		}
		if len(writing) < 3 {
			t.Errorf("%s: the steps waited %d times for the disk", name, len(writing))
		}
	}
}

// A cut whose slots cannot be gone on from is not saved.
func TestWildSlot(t *testing.T) {
	cfg := sgdJob(t, 1, 4)
	cfg.CutEvery, cfg.Rule = 2, newRule(t, "adamw", nil)
	s := newStory(t, cfg, 1)
	s.step(0)
	s.shards[0].model.Slot(1, 0)[5] = float32(math.Inf(1)) // a second moment: the parameter stays as it is
	s.step(1)
	s.heard(wire.ErrHalted, `non-finite, in shard 0 at 5`)
	if len(s.checkpoints) != 0 {
		t.Errorf("saved %v", slices.Collect(maps.Keys(s.checkpoints)))
	}
}

// Cuts that a newer one has overtaken are not announced any more.
func TestOvertaken(t *testing.T) {
	cfg := sgdJob(t, 1, 8)
	cfg.CutEvery = 2
	s := newStory(t, cfg, 1)
	for step := range uint64(4) {
		s.step(step)
	}
	s.decide(ledger.Decision{Kind: ledger.Checkpoint, Timeline: 1, Step: 4})
	s.coord = nil
	s.tick(idleEvery)
	for _, o := range s.coord {
		if o.H.Kind == wire.Saved {
			t.Errorf("announces the cut at step %d", o.H.Step)
		}
	}
}

// A saved cut is reported again and again until a decision records it; a cut
// of a timeline that ended while it was written is not.
func TestSavedIsRepeated(t *testing.T) {
	cfg := sgdJob(t, 1, 4)
	cfg.CutEvery = 2
	s := newStory(t, cfg, 1)
	s.keepCheckpoints = true
	s.step(0)
	s.step(1)
	id := ledger.CheckpointID{Timeline: 1, Step: 2}
	saved := func() (n int) {
		s.coord = nil
		s.tick(idleEvery)
		for _, o := range s.coord {
			if o.H.Kind == wire.Saved && o.H.Step == 2 && o.H.Timeline == 1 {
				n++
			}
		}
		return n
	}
	if saved() != 0 {
		t.Error("reported before it is on disk")
	}
	s.do(0, s.shards[0].CheckpointSaved(id, s.now))
	for range 2 {
		if n := saved(); n != 1 {
			t.Errorf("reported %d times in a while, want 1", n)
		}
	}
	s.decide(ledger.Decision{Kind: ledger.Checkpoint, Timeline: 1, Step: 2})
	if saved() != 0 {
		t.Error("repeated after it was recorded")
	}
	s.step(2)
	s.step(3)
	s.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 2, CutTimeline: 1, Step: 2, Epochs: s.epochs()})
	s.coord = nil
	s.do(0, s.shards[0].CheckpointSaved(ledger.CheckpointID{Timeline: 1, Step: 4}, s.now))
	s.tick(idleEvery)
	for _, o := range s.coord {
		if o.H.Kind == wire.Saved {
			t.Errorf("reported a cut of the past: %+v", o.H)
		}
	}
}

func (s *story) holdAt(step, timeline uint64) []wire.Header {
	s.holds++
	return s.ask(s.holds, step, timeline, s.n)
}

// ask puts hold number n to all shards, by a coordinator who knows so many
// decisions, and returns their answers.
func (s *story) ask(n, step, timeline, known uint64) []wire.Header {
	s.t.Helper()
	s.coord = nil
	for k := range s.shards {
		s.send(k, wire.Header{Kind: wire.Hold, Job: testJob, Timeline: timeline, Shard: uint32(k), Seq: n, Step: step, Known: known}, nil)
	}
	s.settle()
	var hs []wire.Header
	for _, o := range s.coord {
		if o.H.Kind == wire.Held {
			hs = append(hs, o.H)
		}
	}
	return hs
}

// A promise not to close from a step on holds until the stop is decided; then a
// cut is taken there, and nothing closes after it.
func TestHoldAndStop(t *testing.T) {
	for name, cfg := range cutJobs(t) {
		if cfg.Closing.Who == round.Decided {
			continue // the coordinator itself decides what closes
		}
		cfg.CutEvery, cfg.RankState = 0, false
		s := newStory(t, cfg, 3)
		s.step(0)
		if hs := s.holdAt(2, 0); len(hs) != 0 {
			t.Errorf("%s: a hold of another timeline is answered: %+v", name, hs)
		}
		hs := s.holdAt(2, 1)
		for _, h := range hs {
			if h.Step != 2 || h.Free != 1 {
				t.Errorf("%s: answer %+v, want that it can promise from step 1 on", name, h)
			}
		}
		if len(hs) != 3 {
			t.Errorf("%s: %d answers", name, len(hs))
		}
		s.step(1)
		s.step(2)
		if v := s.version(); v != 2 {
			t.Fatalf("%s: at step %d in spite of the promise", name, v)
		}
		for _, h := range s.holdAt(1, 1) { // too late for step 1
			if h.Free != 2 || h.Step != 1 {
				t.Errorf("%s: answer to a late hold %+v", name, h)
			}
		}
		s.decide(ledger.Decision{Kind: ledger.Stop, Step: 2, Reason: "asked to"})
		if v := s.version(); v != 2 {
			t.Errorf("%s: at step %d after the stop", name, v)
		}
		if id := (ledger.CheckpointID{Timeline: 1, Step: 2}); s.saved[id] != 3 {
			t.Errorf("%s: %d shards saved the cut of the stop", name, s.saved[id])
		}
		s.step(2)
		if v := s.version(); v != 2 {
			t.Errorf("%s: at step %d after the stop", name, v)
		}
	}
}

// A promise ends with the decision that takes its place, not with the question that
// follows it: the decision may come later. And a promise to one coordinator is none to
// the next, who counts his questions anew.
func TestPromiseKept(t *testing.T) {
	s := newStory(t, sgdJob(t, 3, 8), 1)
	s.step(0)
	s.holdAt(1, 1)
	if hs := s.ask(s.holds+1, protocol.Latest, 1, s.n+1); len(hs) != 0 { // the stop at 1 is decided, and on its way
		t.Errorf("a promise was taken back by somebody who knows more: %+v", hs)
	}
	s.step(1)
	if v := s.version(); v != 1 {
		t.Fatalf("at step %d in spite of the promise", v)
	}
	for _, h := range s.ask(s.holds, 5, 1, s.n) {
		if h.Seq == s.holds {
			t.Errorf("question %d about step 5 is answered as that about step 1 was: %+v", h.Seq, h)
		}
	}
}

// A promise that is withdrawn, or that moves to a later step, lets go on what
// waited for it: nobody pushes again what is staged.
func TestHoldWithdrawn(t *testing.T) {
	for name, cfg := range cutJobs(t) {
		if cfg.Closing.Who == round.Decided {
			continue
		}
		cfg.CutEvery, cfg.RankState = 0, false
		for _, to := range []uint64{protocol.Latest, 5} {
			s := newStory(t, cfg, 3)
			s.holdAt(0, 1)
			s.step(0)
			if v := s.version(); v != 0 {
				t.Fatalf("%s: at step %d in spite of the promise", name, v)
			}
			s.holdAt(to, 1)
			if v := s.version(); v != 1 {
				t.Errorf("%s: at step %d after the promise moved to %d, want 1", name, v, to)
			}
			// A late copy of the first question binds nobody.
			s.holds = 0
			for _, h := range s.holdAt(1, 1) {
				if h.Seq != 2 {
					t.Errorf("%s: a late copy is answered with %+v", name, h)
				}
			}
			s.step(1)
			if v := s.version(); v != 2 {
				t.Errorf("%s: at step %d after a late copy of a hold", name, v)
			}
		}
	}
}

// A coordinator that was replaced and does not know that the stop is decided asks for a
// promise that nobody would take back: it gets none. What was promised to one that is
// gone is told again and again, so that the next one takes it back.
func TestHoldOfTheReplaced(t *testing.T) {
	cfg := sgdJob(t, 1, 4)
	cfg.CutEvery = 0
	s := newStory(t, cfg, 2)
	s.step(0)
	s.decide(ledger.Decision{Kind: ledger.Stop, Step: 3, Reason: "asked to"})
	s.n-- // this is what it knows
	if hs := s.holdAt(1, 1); len(hs) != 0 {
		t.Errorf("promised %+v", hs)
	}
	s.n++
	s.step(1)
	s.step(2)
	s.at(3)

	s = newStory(t, cfg, 2)
	s.holdAt(2, 1)
	for range 2 {
		s.coord = nil
		s.tick(idleEvery)
		held := 0
		for _, o := range s.coord {
			if o.H.Kind == wire.Held && o.H.Seq == 1 && o.H.Step == 2 && o.H.Free == 0 {
				held++
			}
		}
		if held != 2 {
			t.Errorf("%d shards say that they are held", held)
		}
	}
	// Nobody takes a promise back before the shard knows what was decided meanwhile.
	s.n++
	if hs := s.holdAt(protocol.Latest, 1); len(hs) != 0 {
		t.Errorf("let go before the stop is known: %+v", hs)
	}
	s.n--
	s.holdAt(protocol.Latest, 1)
	s.coord = nil
	s.tick(idleEvery)
	for _, o := range s.coord {
		if o.H.Kind == wire.Held {
			t.Errorf("held by what was taken back: %+v", o.H)
		}
	}
}

// A shard that has begun a reduction will close that step: it cannot promise
// not to.
func TestHoldDuringReduction(t *testing.T) {
	cfg := sgdJob(t, 1, 4)
	cfg.Closing, cfg.Rule = byReduction, newRule(t, "lamb", nil)
	s := newStory(t, cfg, 2)
	var kept []envelope
	s.lose = func(e envelope) bool { kept = append(kept, e); return true }
	s.step(0) // both shards have begun
	for _, h := range s.holdAt(0, 1) {
		if h.Free <= h.Step {
			t.Errorf("shard %d promises not to close step 0, whose reduction it has begun: %+v", h.Shard, h)
		}
	}
	s.lose, s.pending = nil, kept
	s.settle()
	s.at(1)
}

// The last cut is taken at the end even without a period, and only once.
func TestCheckpointAtTheEnd(t *testing.T) {
	for name, cfg := range cutJobs(t) {
		cfg.CutEvery, cfg.RankState, cfg.Steps = 0, false, 2
		s := newStory(t, cfg, 2)
		s.step(0)
		if len(s.checkpoints) != 0 {
			t.Errorf("%s: a cut at step 1", name)
		}
		s.step(1)
		if id := (ledger.CheckpointID{Timeline: 1, Step: 2}); s.saved[id] != 2 || len(s.checkpoints) != 1 {
			t.Errorf("%s: saved %v", name, s.saved)
		}
	}
}

// A rank of an asynchronous job waits at a cut's step until all are there.
func TestAsyncBarrier(t *testing.T) {
	cfg := sgdJob(t, 2, 4)
	cfg.Closing, cfg.Staleness, cfg.CutEvery = async, -1, 1
	s := newStory(t, cfg, 2)
	s.push(s.contribute(0, 0))
	s.push(s.contribute(0, 1)) // waits
	if a := s.shards[0].closer.Counters()[1:]; a[0] != 1 || a[1] != 0 {
		t.Fatalf("applied %v", a)
	}
	s.push(s.contribute(1, 0))
	if a := s.shards[0].closer.Counters()[1:]; a[0] != 2 || a[1] != 1 {
		t.Errorf("applied %v after the barrier, want rank 0 to go on by itself", a)
	}
	if id := (ledger.CheckpointID{Timeline: 1, Step: 1}); s.saved[id] != 2 {
		t.Errorf("saved %v", s.saved)
	}
	s.balanced()
}
