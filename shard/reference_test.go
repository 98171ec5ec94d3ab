package shard

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"tributary/comm/wire"
	"tributary/internal/base/rng"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/round"
	"tributary/layout"
	"tributary/optim"
)

// The promise of package optim and this one: for every rule there is, the bits
// do not depend on the number of shards, on the order of arrival, on what is
// repeated, or on how the step closes; they are those of one process.
func TestBitIdentical(t *testing.T) {
	for _, name := range append(optim.Names(), sumsSpec.Name) {
		t.Run(name, func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) { checkBitIdentical(t, drawRule(t, name), meanByExamples(t)) })
		})
	}
}

// draw makes the rule with hyper-parameters that let all of its state count.
func drawRule(t *rapid.T, name string) optim.Rule[float32] {
	if name == sumsSpec.Name {
		return sumsRule{}
	}
	hyper := map[string]any{}
	d, _ := optim.Lookup(name)
	for _, h := range d.Hypers {
		switch h.Name {
		case "weight_decay":
			hyper[h.Name] = rapid.SampledFrom([]float64{0, 0.1}).Draw(t, h.Name)
		case "momentum":
			hyper[h.Name] = rapid.SampledFrom([]float64{0, 0.9}).Draw(t, h.Name)
		}
	}
	if name == "dot" && hyper["momentum"] == 0.0 {
		hyper["delta"] = 0 // the rates are momentum ± delta
	}
	if r, err := optim.New[float32](name, hyper); err == nil {
		return r
	}
	return newRule(t, name, nil) // whose defaults go with each other
}

// encodings are those of pushes beside float32.
var encodings = []wire.Encoding{wire.BF16, wire.F16, wire.Int8, wire.TopK, wire.Sign}

func checkBitIdentical(t *rapid.T, rule optim.Rule[float32], agg aggregate.Rule[float32]) {
	cfg := sgdJob(t, rapid.IntRange(1, 4).Draw(t, "ranks"), 3)
	cfg.Rule, cfg.Agg = rule, agg
	cfg.Layout = smallModel(t, rapid.SampledFrom([]int{4, 8, 11}).Draw(t, "chunk"))
	if cfg.Rule.Spec().Reductions() > 0 || !agg.Spec().Streams() {
		cfg.Closing = rapid.SampledFrom([]round.Closing{byReduction, decidedSums}).Draw(t, "mode")
	} else {
		cfg.Closing = rapid.SampledFrom([]round.Closing{streaming, byReduction, byDecision, decidedSums}).Draw(t, "mode")
	}
	spec := cfg.Rule.Spec()
	cfg.Steps *= uint64(len(spec.Phases))
	if len(spec.Phases) == 1 && spec.History() == 0 {
		cfg.Staleness = rapid.IntRange(0, 2).Draw(t, "staleness")
	}
	cfg.Piece = rapid.SampledFrom([]int{0, 1, 5}).Draw(t, "piece")
	sparse := spec.Runs && agg.Spec().Streams() && !agg.Spec().Combines && rapid.Bool().Draw(t, "sparse")
	if !sparse && rapid.Bool().Draw(t, "encoded") {
		cfg.Push = rapid.SampledFrom(encodings).Draw(t, "encoding")
	}
	x := newTwin(cfg)
	var want [][]float32
	null := map[[2]uint64]bool{}
	one := newStory(t, cfg, 1)
	one.sparse = sparse
	for step := range cfg.Steps {
		var cs []contribution
		for r := range cfg.Ranks {
			c := one.contribute(r, step)
			if rapid.IntRange(0, 5).Draw(t, "null") == 0 {
				c, null[[2]uint64{uint64(r), step}] = contribution{rank: r, step: step}, true
			}
			cs = append(cs, c)
		}
		x.step(cs...)
		want = append(want, x.r.Point(optim.Perturbed)) // or the parameters, after a whole update
	}
	// One number of shards per check: all of them are the twin's equal.
	shards := rapid.SampledFrom([]int{1, 2, 3, 7}).Draw(t, "shards")
	s := newStory(t, cfg, shards)
	s.sparse = sparse
	s.shuffled(t, null)
	s.at(cfg.Steps)
	for p, bits := range s.params {
		if r := cfg.Layout.Chunk(int(p.chunk)); p.version > 0 && bits != string(wire.Bytes32(want[p.version-1][r.Lo:r.Hi])) {
			t.Fatalf("%d shards: version %d of chunk %d differs from the twin's", shards, p.version, p.chunk)
		}
	}
	s.equal(x)
	s.balanced()
	if cfg.Closing.Sums && s.shards[0].stats.Reductions < cfg.Steps {
		t.Fatalf("%d reductions in %d steps", s.shards[0].stats.Reductions, cfg.Steps)
	}
}

// shuffled pushes all steps of all ranks, as far ahead as the staleness
// allows, in any order of messages, some of them twice. The order is one drawn
// number: drawing every choice would take ten times as long.
func (s *story) shuffled(t *rapid.T, null map[[2]uint64]bool) {
	order, n := rng.New(rapid.Uint64().Draw(t, "order"), "order"), uint64(0)
	s.cfg.Broadcast = true
	for k := range s.shards {
		s.shards[k].cfg.Broadcast = true
	}
	next := make([]uint64, s.cfg.Ranks)
	var flying []envelope
	pick := func(of int) int { n++; return order.IntN(n, of) }
	for {
		lowest := s.cfg.Steps
		for _, sh := range s.shards {
			lo, _ := sh.Versions()
			lowest = min(lowest, lo)
		}
		var may []int
		for r, step := range next {
			if step < s.cfg.Steps && step <= lowest+uint64(s.cfg.Staleness) {
				may = append(may, r)
			}
		}
		switch {
		case len(may) > 0 && (len(flying) == 0 || pick(8) == 0):
			r := may[pick(len(may))]
			c := s.contribute(r, next[r])
			if null[[2]uint64{uint64(r), next[r]}] {
				c = contribution{rank: r, step: next[r]}
			}
			flying = append(flying, s.messages(c)...)
			next[r]++
		case len(flying) > 0:
			i := pick(len(flying))
			m := flying[i]
			if pick(10) > 0 { // else it comes again
				flying = slices.Delete(flying, i, i+1)
			}
			s.send(m.to, m.h, m.payload)
			s.settleIn(pick)
		default:
			return
		}
	}
}

// A tensor whose rows lie in three shards each: what a rule adds up over rows,
// columns, tensors and the model crosses two borders inside of one row.
func TestRowOverThreeShards(t *testing.T) {
	for name, rule := range map[string]optim.Rule[float32]{"lamb": newRule(t, "lamb", map[string]any{"weight_decay": 0.1}), "sums": sumsRule{}} {
		cfg := sgdJob(t, 2, 4)
		cfg.Closing, cfg.Rule = byReduction, rule
		cfg.Layout = newLayout(t, 8, layout.Tensor{Name: "w", Shape: []int{2, 40}, Init: layout.Init{Kind: layout.Uniform, Scale: 1}})
		s := newStory(t, cfg, 5)
		var holders []int
		for k, sh := range s.shards {
			if sh.model.Range().Lo < 40 { // a part of row 0
				holders = append(holders, k)
			}
		}
		if len(holders) != 3 || s.shards[1].model.Range().Len() >= 40 {
			t.Fatalf("row 0 lies in shards %v, want three", holders)
		}
		x := newTwin(cfg)
		for step := range cfg.Steps {
			s.step(step)
			x.step(s.contribute(0, step), s.contribute(1, step))
			s.equal(x)
		}
		stages := uint64(len(rule.Spec().Phases[0].Passes) - 1)
		for k, sh := range s.shards {
			if got, want := sh.stats.Reductions, stages*cfg.Steps; got != want {
				t.Errorf("%s: shard %d ran %d reductions, want %d", name, k, got, want)
			}
			if a, b := sh.model.AppendWhole(nil, cfg.Steps), s.shards[0].model.AppendWhole(nil, cfg.Steps); fmt.Sprint(a) != fmt.Sprint(b) {
				t.Errorf("%s: what belongs to tensors and model on shard %d is %v, on shard 0 %v", name, k, a, b)
			}
			if a, b := sh.model.Scalars(cfg.Steps-1).K, s.shards[0].model.Scalars(cfg.Steps-1).K; fmt.Sprint(a.Next,
				a.Reduced) != fmt.Sprint(b.Next, b.Reduced) {
				t.Errorf("%s: scalars on shard %d are %+v, on shard 0 %+v", name, k, a, b)
			}
		}
		s.balanced()
	}
}

// An asynchronous job is the twin that takes contributions one by one in the
// order of the shard's log.
func TestAsync(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		cfg := sgdJob(t, rapid.IntRange(1, 3).Draw(t, "ranks"), 3)
		cfg.Closing, cfg.Staleness = async, -1
		s := newStory(t, cfg, rapid.SampledFrom([]int{1, 2, 3, 7}).Draw(t, "shards"))
		x := newTwin(cfg)
		next := make([]uint64, cfg.Ranks)
		for range int(cfg.Steps) * cfg.Ranks {
			r := rapid.IntRange(0, cfg.Ranks-1).Draw(t, "rank")
			for next[r] == cfg.Steps {
				r = (r + 1) % cfg.Ranks
			}
			c := s.contribute(r, next[r])
			ms := s.messages(c)
			ms = append(ms, ms[rapid.IntRange(0, len(ms)-1).Draw(t, "again")])
			for _, i := range rapid.Permutation(indices(len(ms))).Draw(t, "order") {
				s.send(ms[i].to, ms[i].h, ms[i].payload)
			}
			next[r]++
			x.step(c)
			s.equal(x)
		}
		s.push(s.contribute(0, 0)) // long applied
		s.equal(x)
		s.balanced()
		for k, sh := range s.shards {
			if lo, _ := sh.Versions(); lo != cfg.Steps*uint64(cfg.Ranks) {
				t.Errorf("shard %d made %d updates", k, lo)
			}
			if in := sh.log.at(sh.log.Next - 1).Heads(sh.cfg.Chunks.Lo); len(in) != 1 || in[0].CRC == 0 {
				t.Errorf("shard %d: the log names %+v", k, in)
			}
		}
	})
}

func indices(n int) []int {
	x := make([]int, n)
	for i := range x {
		x[i] = i
	}
	return x
}
