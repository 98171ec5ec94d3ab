package fedopt

import (
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/internal/base/vec"
	"tributary/internal/core/aggregate"
	"tributary/layout"
	"tributary/optim"
)

// goldenNames are our names of what files call otherwise, as strategies.
var goldenNames = map[string]string{"mimelite": "MimeLite", "robust": "FedAvg"}

// replay runs a strategy on several numbers of shards, with recorded deltas, or with
// the gradients that clients saw. Sums are in floating point, as in a job with such a rule
// that is not federated, and in fixed point, with room for deltas a hundred times as large
// as the file's.
func replay[T optim.Float](t *testing.T, g *golden, precision string) {
	for _, shards := range []int{1, 2, 3, 7} {
		for _, bound := range []float64{0, 100 * g.largest()} {
			if w, ok := replayWithin[T](t, g, precision, shards, bound); ok {
				w.report(t, fmt.Sprintf("%s, %d shards, room for %.3g", precision, shards, bound))
			}
		}
	}
}

// errorBound is how far fixed point may take parameters from the file's: an error ε of a
// mean delta becomes one of up to lr·ε/τ where the rule divides by τ and nearly nothing else.
// That is more than the tolerance of the two files with the smallest τ in which all deltas
// of a parameter are as small.
func (g *golden) errorBound(bound float64) float64 {
	if name := g.Rule + "-" + g.Config; name != "fedadam-tff" && name != "fedadam-openfl" {
		return 0
	}
	mean := float64(len(g.Clients)) * math.Ldexp(bound, -62)
	return float64(len(g.Rounds)) * g.Hyper["lr"].(float64) * mean / g.Hyper["tau"].(float64)
}

// largest is the greatest element of what clients push.
func (g *golden) largest() (top float64) {
	for i := range g.Rounds {
		for _, u := range g.Rounds[i].Updates {
			for _, x := range []tensors{u.Delta, u.DeltaC, u.FullGrad} {
				top = max(top, vec.MaxAbs(g.flat(x)))
			}
		}
	}
	return top
}

// replayWithin is replay for one number of shards and a given room for deltas, 0 for floating
// point. It is not ok if the file is not meant for the precision.
func replayWithin[T optim.Float](t *testing.T, g *golden, precision string, shards int, bound float64) (w worst, ok bool) {
	w.atol, w.rtol, ok = g.tolerance(precision)
	if !ok {
		return w, false
	}
	w.atol += g.errorBound(bound)
	s, o := g.strategy(t)
	var ts []layout.Tensor
	var init []float64
	for _, x := range g.Tensors {
		ts = append(ts, layout.Tensor{Name: x.Name, Shape: x.Shape})
		init = append(init, x.Init...)
	}
	merges, _ := g.Hyper["buffers"].(map[string]any)
	for _, x := range g.Buffers {
		var how layout.Merge
		if err := how.UnmarshalText([]byte(merges[x.Name].(string))); err != nil {
			t.Fatal(err)
		}
		ts = append(ts, layout.Tensor{Name: x.Name, Shape: x.Shape, Buffer: true, Merge: how})
		init = append(init, x.Init...)
	}
	l, err := layout.New(ts, 3)
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range init {
		w.scale = append(w.scale, math.Abs(x))
	}
	r := newRounds[T](t, g, s, o, l, as[T](init), shards, bound)
	for n := range g.Rounds {
		r.round(n)
		round := &g.Rounds[n]
		want := round.Params
		if precision == "float32" && round.ParamsF32 != nil {
			want = round.ParamsF32
		}
		for i, x := range append(g.flat(want), g.values(round.Buffers)...) {
			w.compare(float64(r.server.Params()[i]), x, i)
		}
		for slot, want := range map[string]tensors{"c": round.C, "h": round.H, "u": round.U} {
			if want != nil && g.Rule != "fednova" { // whose u has another unit
				for i, x := range g.flat(want) {
					w.compare(float64(r.server.Slot(slot)[i]), x, (1+int(slot[0]))*l.P+i)
				}
			}
		}
	}
	return w, true
}

// Room for deltas costs accuracy: for ten thousand times the file's it is visible. But jobs
// have parameters of 32 bits, and there a million times the file's is not.
func TestLooseBound(t *testing.T) {
	files, err := filepath.Glob(filepath.Join(ownGolden, "fed*.json.gz"))
	if err != nil || len(files) < 30 {
		t.Fatalf("%d files: %v", len(files), err)
	}
	for _, file := range files {
		if name := strings.TrimSuffix(filepath.Base(file), ".json.gz"); notYet[name] == "" {
			g := readGolden(t, file)
			if w, _ := replayWithin[float32](t, g, "float32", 2, 1e6*g.largest()); w.most > 1 {
				t.Errorf("%s, float32: %.3g times the tolerance", name, w.most)
			}
		}
	}
	g := readGolden(t, filepath.Join(ownGolden, "fedadam-flower.json.gz"))
	for _, c := range []struct {
		times float64
		fails bool
	}{{100, false}, {1e4, true}} {
		w, _ := replayWithin[float64](t, g, "float64", 2, c.times*g.largest())
		if (w.most > 1) != c.fails {
			t.Errorf("with room for %v times the largest delta: %.3g times the tolerance", c.times, w.most)
		}
	}
}

// rounds is a server with its clients.
type rounds[T optim.Float] struct {
	t       *testing.T
	g       *golden
	o       LocalWork
	l       *layout.Layout
	lr      optim.Schedule
	agg     *aggregate.Runner[T]
	server  *optim.Runner[T]
	trainer *Trainer[T]
	states  map[string][]T
}

func newRounds[T optim.Float](t *testing.T, g *golden, s *Strategy, o LocalWork, l *layout.Layout, w []T, shards int, bound float64) *rounds[T] {
	rule, err := optim.New[T](s.Rule, s.Hyper)
	if err == nil {
		rule, err = optim.OfDelta(rule)
	}
	if err != nil {
		t.Fatal(err)
	}
	agg, err := aggregate.New[T](s.Aggregate, len(g.Clients))
	if err != nil {
		t.Fatal(err)
	}
	if bound > 0 {
		agg = aggregate.InFixedPoint(agg, bound, 0)
	}
	base, ok := s.Hyper["lr"].(float64)
	if !ok {
		base = 1
	}
	lr, err := g.schedule().New(base, uint64(len(g.Rounds)))
	if err != nil {
		t.Fatal(err)
	}
	return &rounds[T]{t, g, o, l, lr, aggregate.NewRunner(agg, l, aggregate.RunnerOptions{Shards: shards, Ranks: len(g.Clients)}),
		optim.NewRunner(rule, l, w, optim.RunnerOptions{Shards: shards}), NewTrainer[T](o, l.P), map[string][]T{}}
}

// round takes the n-th round.
func (r *rounds[T]) round(n int) {
	round := &r.g.Rounds[n]
	extra, more := r.o.Extra()
	var cs []aggregate.Contribution[T]
	for i := range round.Updates {
		u := &round.Updates[i]
		rank := slices.IndexFunc(r.g.Clients, func(c struct{ ID string }) bool { return c.ID == u.Client })
		c := aggregate.Contribution[T]{Meta: aggregate.Meta{Rank: rank, Examples: u.Examples, Loss: u.Loss}}
		if r.g.Kind == "async" { // where a client may come twice, ranks are places in the buffer
			c.Rank, c.Staleness = i, uint64(n)-u.Pulled
			if limit, ok := r.g.Hyper["max_staleness"].(float64); ok && float64(c.Staleness) > limit {
				continue // as the coordinator does
			}
		}
		if round.Loss != nil {
			c.Loss = *round.Loss
		}
		if u.Grads == nil {
			c.G[optim.Delta] = as[T](append(r.g.flat(u.Delta), r.g.values(u.Buffers)...))
		} else {
			x := r.train(u)
			if c.G[optim.Delta], c.Steps = x.Delta, uint64(x.Steps); more {
				c.G[extra] = x.Extra
			}
		}
		cs = append(cs, c)
	}
	slices.SortFunc(cs, func(a, b aggregate.Contribution[T]) int { return a.Rank - b.Rank })
	in, err := r.agg.Step(cs)
	if err != nil {
		r.t.Fatal(err)
	}
	r.compareSolution(round)
	in.LR = r.lr(uint64(n + 1))
	r.server.Step(in)
}

// compareSolution compares what the file says of weights and thresholds.
func (r *rounds[T]) compareSolution(round *goldenRound) {
	k, examples := r.agg.Solved(), 0.0
	same := func(what string, got, want float64) {
		if !(math.Abs(got-want) <= 1e-6*want) { // norms of float32 numbers decide thresholds
			r.t.Errorf("%s is %v, want %v", what, got, want)
		}
	}
	for i := range round.Updates {
		examples += round.Updates[i].Examples
	}
	for i := range round.Updates {
		u := &round.Updates[i]
		row := i
		if r.g.Kind != "async" {
			row = slices.IndexFunc(k.Rows, func(m aggregate.Meta) bool { return r.g.Clients[m.Rank].ID == u.Client })
		}
		switch {
		case u.Weight > 0 && r.g.Hyper["normalize"] == "k":
			same("the weight by age", k.Weights[row], u.Weight/float64(k.M))
		case u.A > 0:
			same("the weight by steps", k.Weights[row], u.Examples/examples*round.TauEff/u.A)
		case u.Treated != "" && (k.Weights[row] == 0) != (u.Treated == "zeroed"):
			r.t.Errorf("client %s weighs %v, want it %s", u.Client, k.Weights[row], u.Treated)
		}
	}
	if round.NextZero > 0 {
		same("the next estimate of the greatest element", k.Next[0], round.NextZero)
		same("the next estimate of the norm", k.Next[1], round.NextClip)
	}
}

// train is a client's part, with recorded gradients.
func (r *rounds[T]) train(u *update) *Round[T] {
	x := &Round[T]{X: r.server.Params(), State: r.states[u.Client], LR: r.g.Hyper["client_lr"].(float64), Steps: len(u.Grads),
		Grad: func(step int, _, g []T) float64 { copy(g, as[T](r.g.flat(u.Grads[step]))); return 1 },
		Full: func(_, g []T) float64 { copy(g, as[T](r.g.flat(u.FullGrad))); return 1 }}
	x.Delta, x.Extra, x.Next = make([]T, r.l.P), make([]T, r.l.P), make([]T, r.l.P)
	if r.o.Method == Scaffold || r.o.Method == MimeLite {
		x.Beside = r.server.Point(optim.Beside)
	}
	r.trainer.Train(x)
	r.states[u.Client] = x.Next
	for _, c := range []struct {
		got  []T
		want tensors
	}{{x.Delta, u.Delta}, {x.Extra, u.DeltaC}, {x.Next, u.ClientState}} {
		if _, wide := any(T(0)).(float64); c.want != nil && wide {
			for i, want := range r.g.flat(c.want) {
				if math.Abs(float64(c.got[i])-want) > 1e-11*max(1, math.Abs(want)) {
					r.t.Errorf("client %s: element %d of what it pushes or keeps is %v, want %v", u.Client, i, c.got[i], want)
				}
			}
		}
	}
	return x
}

// values are those of buffers.
func (g *golden) values(x map[string]numbers) (out []float64) {
	for _, b := range g.Buffers {
		out = append(out, x[b.Name]...)
	}
	return out
}

// strategy is the one that the file names, and over it what the file says. Where a
// variant is another framework's, both must agree.
func (g *golden) strategy(t *testing.T) (*Strategy, LocalWork) {
	g.describes(t)
	rule, h := g.Rule, g.Hyper
	name := g.Rule
	if alias := goldenNames[name]; alias != "" {
		name = alias
	}
	if inner, ok := h["server"].(map[string]any); ok { // behind the guards
		known(t, g.Rule, h)
		rule, h = inner["rule"].(string), inner
		name = rule
	}
	if p, _ := h["preset"].(string); p != "" && p != "paper" && p != "none" && rule != "fedavg" && rule != "fedavgm" && rule != "fedbuff" {
		name += "-" + p
	}
	found, err := Find(name)
	if err != nil {
		t.Fatal(err)
	}
	s := *found
	s.Hyper = maps.Clone(s.Hyper)
	given := givenHyper(t, rule, h)
	for k, v := range given {
		if have, ok := s.Hyper[k]; ok && k != "lr" && g.Config == h["preset"] && fmt.Sprint(v) != fmt.Sprint(have) {
			t.Errorf("%s has %s = %v, the reference %v", s.Name, k, have, v)
		}
		s.Hyper[k] = v
	}
	num := func(k string) float64 { x, _ := h[k].(float64); return x }
	o := s.LocalWork
	if rule == "fedprox" || rule == "fednova" {
		o.Mu, o.Momentum = num("mu"), num("momentum")
	}
	if o, err = o.ByRule(s.Rule, s.Hyper); err != nil {
		t.Fatal(err)
	}
	switch by := h["weighting"]; {
	case g.Rule == "robust":
		s.Aggregate = aggregate.Config{Rule: "adaptive_clipping", Hyper: guards(g.Hyper)}
	case rule == "fednova":
		s.Aggregate.Hyper = hyper{"momentum": o.Momentum, "prox": num("client_lr") * o.Mu}
	case rule == "qfedavg":
		s.Aggregate.Hyper = hyper{"q": h["q"], "lr": h["client_lr"]}
	case rule == "fedtrimmedavg":
		s.Aggregate.Hyper = hyper{"fraction": h["beta"]}
	case rule == "fedbuff":
		s.Aggregate.Hyper = hyper{"normalize": h["normalize"]}
		if x := h["staleness_exponent"]; x != nil {
			s.Aggregate.Hyper["power"] = x
		}
		if x := h["preset"]; x != nil {
			s.Aggregate.Hyper["convention"] = x
		}
	case by != "none" && by != s.Aggregate.Weighs():
		s.Aggregate.By = by.(string)
	}
	return &s, o
}

// givenHyper are a file's hyper-parameters of the server's rule by our names.
func givenHyper(t *testing.T, rule string, of map[string]any) hyper {
	h := hyper{}
	for k, v := range of {
		if elsewhere(t, rule, k, v) {
			continue
		}
		switch k {
		case "gmf":
			h["momentum"] = v
		case "beta1":
			if rule == "fedadagrad" {
				h[k] = v
				continue
			}
			h["betas"] = []any{v, of["beta2"]}
		case "v0":
			if word, ok := v.(string); ok {
				v = map[string]float64{"tau2": -1, "zero": 0}[word]
			}
			h[k] = v
		default: // an unknown name fails
			h[k] = v
		}
	}
	return h
}
