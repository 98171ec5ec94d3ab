package client

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/base/rng"
	"tributary/job"
	"tributary/layout"
	"tributary/optim"
)

const (
	claimWorkers = 4
	claimChunks  = 16
	claimModel   = 4 * 8 * claimChunks // in bytes
)

// claimRig runs a job with the rule external on four workers and four shards. Its optimizer has two moments.
type claimRig struct {
	*rig
	near     func(worker, shard int) bool
	diverges func(worker int) float32 // is added to some of the worker's results
	noCopies func(worker int) bool    // The worker writes no copies.
	lose     func(*wire.Message) bool

	sent, received [claimWorkers]int // bytes of tensors and shares that have crossed a link in second phases
	results        map[uint64][]float32
	shares         map[stateKey][]byte
}

func colocated(worker, shard int) bool { return worker == (shard+1)%claimWorkers } // No rank's keeper is on its machine.
func separate(int, int) bool           { return false }

func newClaimRig(t *testing.T, near func(worker, shard int) bool, broadcast bool, change func(*job.Spec)) *claimRig {
	s := job.Default()
	s.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{claimModel / 4}}}}
	s.Data = job.Data{Name: "none"}
	s.Chunk, s.Shards, s.Window, s.Workers, s.Ranks, s.Steps, s.RankState = 8, 4, 2, claimWorkers, claimWorkers, 20, true
	s.Optimizer.Rule, s.Optimizer.Hyper = optim.External, nil
	if change != nil {
		change(s)
	}
	r := &claimRig{rig: newRig(t, s, claimWorkers), near: near, results: map[uint64][]float32{}, shares: map[stateKey][]byte{},
		diverges: func(int) float32 { return 0 }, noCopies: func(int) bool { return false }, lose: func(*wire.Message) bool { return false }}
	r.pipe.Broadcast = broadcast
	for i, ses := range r.sessions {
		ses.plan.Broadcast = broadcast
		ses.cfg.Reaches = func(shard int) (bool, bool) { return true, near(i, shard) }
	}
	r.tamper = func(m *wire.Message) bool {
		isBody := m.Kind == wire.StatePiece && m.Chunk == uint32(wire.StateBody)
		if m.Kind == wire.Push && m.Phase == 1 || isBody {
			r.count(&r.sent, int(m.Worker[1]-'0'), m)
		}
		return !r.lose(m)
	}
	r.intercept = func(to *Session, m *wire.Message) bool {
		if m.Kind == wire.Params && m.Step > 0 && m.Step%2 == 0 {
			r.count(&r.received, slices.Index(r.sessions, to), m)
		}
		return !r.lose(m)
	}
	r.begin(4, 0)
	return r
}

func (r *claimRig) count(of *[claimWorkers]int, worker int, m *wire.Message) {
	if !r.near(worker, int(m.Shard)) {
		of[worker] += len(m.Tail)
	}
}

func shareOf(rank int, result []float32) []byte {
	return bytes.Repeat(wire.Bytes32(result[rank*len(result)/4:][:len(result)/4]), 2)
}

// compute returns a rank's contribution, and checks that the parameters are the last result of rank 0.
func (r *claimRig) compute(s *Session, work *Work, rank int) Contribution {
	c := Contribution{Rank: rank, Step: work.Step, Version: work.Version, State: fmt.Appendf(nil, "%d %d", rank, work.Step)}
	c.Grad = make([]float32, len(work.Params))
	if work.Phase == 0 {
		if want := r.results[work.Step]; work.Step > 0 && !slices.Equal(work.Params, want) {
			r.t.Errorf("%s has other parameters in step %d than rank 0 has computed", s.cfg.Worker, work.Step)
		}
		for i := range c.Grad {
			c.Grad[i] = float32(rng.New(work.Step, "gradient").With(uint64(rank)).Float64(uint64(i)))
		}
		return c
	}
	worker := slices.Index(r.sessions, s)
	for i := range c.Grad {
		if c.Grad[i] = work.Prev[i] - work.Params[i]; i%16 == 0 { // Every second chunk can diverge.
			c.Grad[i] += r.diverges(worker)
		}
	}
	c.Null, c.StateBody = rank > 0, shareOf(rank, c.Grad)
	r.shares[stateKey{rank, work.Step + 1, wire.StateBody}] = c.StateBody
	if rank == 0 {
		r.results[work.Step+1] = slices.Clone(c.Grad)
	}
	if rank == work.Ranks[0] && !r.noCopies(worker) {
		c.Result = work.Result
		for _, other := range work.Shares {
			c.Shares = append(c.Shares, shareOf(other, c.Grad))
		}
	}
	return c
}

// reach takes the steps before end without any timer, and checks the parameters and the stored shares at end.
func (r *claimRig) reach(end uint64) {
	r.t.Helper()
	r.train(end, r.compute)
	for _, s := range r.sessions {
		if work, ok := r.take(s); ok && work.Step == end {
			r.compute(s, &work, work.Ranks[0])
		} else if len(s.ranks.served) > 0 {
			r.t.Fatalf("%s has not reached step %d: %s", s.cfg.Worker, end, s.Debug())
		}
	}
	for rank := range r.pipe.Ranks {
		s := r.sessions[1]
		r.send(s.LoadStateBody(rank, end, r.now))
		r.settle()
		if body, _, err := s.LoadedBody(rank, end); !bytes.Equal(body, r.shares[stateKey{rank, end, wire.StateBody}]) {
			r.t.Errorf("the servers hold another share of rank %d than its worker has computed: %v", rank, err)
		}
	}
}

// pushBy lets one worker push all ranks of its next work.
func (r *claimRig) pushBy(worker int) error {
	s := r.sessions[worker]
	work, _ := r.take(s)
	for _, rank := range work.Ranks {
		if err := r.push(s, r.compute(s, &work, rank)); err != nil {
			return err
		}
	}
	return nil
}

func eachPublishing(t *testing.T, test func(t *testing.T, broadcast bool)) {
	t.Run("broadcast", func(t *testing.T) { test(t, true) })
	t.Run("pulled", func(t *testing.T) { test(t, false) })
}

func TestOnlyChecksumsCrossTheLinks(t *testing.T) {
	eachPublishing(t, func(t *testing.T, broadcast bool) {
		for name, change := range map[string]func(*job.Spec){"single ranks": nil, "bundles": func(s *job.Spec) { s.Bundle = 2 }} {
			r := newClaimRig(t, colocated, broadcast, change)
			r.reach(6)
			if r.sent != [4]int{} || r.received != [4]int{} {
				t.Errorf("%s: the workers have sent %v bytes, and received %v", name, r.sent, r.received)
			}
		}
	})
}

func TestWorkersTakeTurnsWithSeparateServers(t *testing.T) {
	eachPublishing(t, func(t *testing.T, broadcast bool) {
		r := newClaimRig(t, separate, broadcast, nil)
		r.reach(6)
		const each = 3 * (claimModel/4 + claimModel/2)
		if r.sent != [4]int{each, each, each, each} || r.received != [4]int{} {
			t.Errorf("the workers have sent %v bytes, want %d each, and received %v", r.sent, each, r.received)
		}
		if n := r.sessions[0].Stats(); n.Repushed != 0 || n.Matched != 3*claimChunks {
			t.Errorf("%d chunks count as pushed again, and %d as matched", n.Repushed, n.Matched)
		}
	})
}

func TestWrongCopiesNeverCount(t *testing.T) {
	eachPublishing(t, func(t *testing.T, broadcast bool) {
		for _, near := range []func(int, int) bool{colocated, separate} {
			r := newClaimRig(t, near, broadcast, nil)
			r.diverges = func(worker int) float32 { return []float32{0, 1, float32(math.NaN()), 0}[worker] }
			r.reach(6)
			if r.received[0]+r.received[3] != 0 || r.received[1] == 0 || r.received[1] > 3*claimModel/2 {
				t.Errorf("the workers have received %v bytes", r.received)
			}
		}
	})
}

func TestResultOfRankZeroMustBeFinite(t *testing.T) {
	r := newClaimRig(t, separate, true, nil)
	r.diverges = func(int) float32 { return float32(math.Inf(1)) }
	r.train(1, r.compute)
	if err := errors.Join(r.pushBy(1), r.pushBy(0), r.sessions[1].Err()); err != nil {
		t.Fatal(err)
	}
	if err := r.sessions[0].Err(); !errors.Is(err, wire.ErrNotFinite) {
		t.Errorf("the worker of rank 0 ends with %v", err)
	}
}

func TestClaimsBesideAWorkerWithoutCopies(t *testing.T) {
	eachPublishing(t, func(t *testing.T, broadcast bool) {
		for plain := range 2 {
			r := newClaimRig(t, colocated, broadcast, nil)
			r.noCopies = func(worker int) bool { return worker == plain }
			r.reach(6)
			if r.received[plain] != 3*claimModel*3/4 || r.received[2] != 0 {
				t.Errorf("with no copies from worker %d, the workers have received %v bytes", plain, r.received)
			}
		}
	})
}

func TestProbesRepairLostAnswersToClaims(t *testing.T) {
	eachPublishing(t, func(t *testing.T, broadcast bool) {
		for _, kind := range []wire.Kind{wire.AskValues, wire.Matched} {
			r := newClaimRig(t, separate, broadcast, nil)
			r.lose = func(m *wire.Message) bool { return m.Kind == kind }
			r.train(2, r.compute)
			for range 4 {
				r.tick()
			}
			r.reach(2)
		}
	})
}

func TestProbesSendNoValuesWhileARankIsMissing(t *testing.T) {
	r := newClaimRig(t, colocated, true, nil)
	r.train(1, r.compute)
	for worker := range 3 {
		if err := r.pushBy(worker); err != nil {
			t.Fatal(err)
		}
	}
	r.tick()
	r.reach(2)
	if r.sent != [4]int{} {
		t.Errorf("the workers have sent %v bytes", r.sent)
	}
}

func TestRanksMoveAfterTheirClaims(t *testing.T) {
	eachPublishing(t, func(t *testing.T, broadcast bool) {
		for _, near := range []func(int, int) bool{colocated, separate} {
			for pushers := 1; pushers <= claimWorkers; pushers++ {
				r := newClaimRig(t, near, broadcast, nil)
				r.train(1, r.compute)
				r.lose = func(m *wire.Message) bool { return m.Kind == wire.AskValues || m.Kind == wire.AskStatePiece }
				for worker := range pushers {
					if err := r.pushBy(worker); err != nil {
						t.Fatal(err)
					}
				}
				r.lose = func(*wire.Message) bool { return false }
				r.assign(1)
				r.reach(4)
			}
		}
	})
}

func TestWorkAsksForNoCopies(t *testing.T) {
	decided := newClaimRig(t, colocated, true, nil)
	for _, s := range decided.sessions {
		s.plan.Streaming = false
	}
	local := newClaimRig(t, func(int, int) bool { return true }, true, nil)
	for name, r := range map[string]*claimRig{"steps that commit by decision": decided, "one machine": local} {
		r.train(1, r.compute)
		if work, ok := r.take(r.sessions[1]); !ok || work.Phase != 1 || work.Result || work.Shares != nil {
			t.Errorf("with %s, the work of phase %d asks for a result (%v) or the shares %v", name, work.Phase, work.Result, work.Shares)
		}
	}
}

func TestStateFollowsThePrefixInTheFirstPhase(t *testing.T) {
	r := newClaimRig(t, colocated, true, nil)
	var cs []Contribution
	for rank, s := range r.sessions {
		work, _ := r.take(s)
		cs = append(cs, r.compute(s, &work, rank))
		early := cs[rank]
		early.State = []byte("not final")
		outs, err := s.PushPrefix(early, len(early.Grad), r.now)
		if err != nil {
			t.Fatal(err)
		}
		r.send(outs)
		r.settle()
	}
	for k, sh := range r.shards {
		for i := range claimChunks / 4 {
			if applied := sh.Applied(0, 4*k+i, 0); applied != (i < 3) {
				t.Errorf("before the states, chunk %d of shard %d is applied: %v", i, k, applied)
			}
		}
	}
	for rank, s := range r.sessions {
		if err := r.push(s, cs[rank]); err != nil {
			t.Fatal(err)
		}
	}
	s := r.sessions[0]
	r.send(s.LoadState(2, 1, r.now))
	r.settle()
	if state, _, err := s.Loaded(2, 1); !bytes.Equal(state, cs[2].State) {
		t.Errorf("the servers hold the state %q: %v", state, err)
	}
	work, _ := r.take(s)
	if outs, err := s.PushPrefix(r.compute(s, &work, 0), claimModel/4, r.now); len(outs) > 0 || err != nil {
		t.Errorf("a prefix of the second phase sends %d messages: %v", len(outs), err)
	}
	r.reach(4)
}
