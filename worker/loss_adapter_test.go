package worker

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"tributary/internal/base/rng"
	"tributary/internal/test/objectivetest"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
	"tributary/tape"
)

// objectiveJob is a small job with an objective, on data that serve it.
func objectiveJob(t *testing.T, name string, sets ...string) *job.Spec {
	t.Helper()
	_, ok := objective.Lookup(name)
	s := job.Default()
	if ok {
		s.Loss.Rule = name
	}
	for _, set := range append([]string{"data.name=" + objectivetest.Data(name), "name=job-" + name, "checkpoint.every=0"}, sets...) {
		if err := jobfile.Set(s, set); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Validate(); err != nil {
		t.Fatal(err)
	}
	return s
}

// underTest is a model with an objective, and a batch of about n examples.
type underTest struct {
	batch
	w []float32
}

func newUnderTest(t *testing.T, name string, n int, sets ...string) *underTest {
	t.Helper()
	task, err := NewTask(objectiveJob(t, name, sets...))
	if err != nil {
		t.Fatal(err)
	}
	b, err := newBatch(task)
	if err != nil {
		t.Fatal(err)
	}
	l, err := layout.New(b.model.Tensors(), 0)
	if err != nil {
		t.Fatal(err)
	}
	u := &underTest{batch: b, w: draw(1, l.P)}
	if u.shadow = draw(2, l.P); u.remembers() {
		m := &u.lossAdapter.memory
		m.before, m.after = draw(4, u.stateSize()), make([]float32, u.stateSize())
		for i := range m.before {
			m.before[i] += float32(u.lossAdapter.loss.Memory(u.lossAdapter.loss.Hyper()))
		}
	}
	examples := make([]int, n)
	for i := range examples {
		examples[i] = 7 * i
	}
	u.draw(examples, 0, nil, u.moment(0, 1))
	u.attack(u.w)
	return u
}

func draw(salt uint64, n int) []float32 {
	k, x := rng.New(salt, "criterion"), make([]float32, n)
	for i := range x {
		x[i] = float32(k.Float64(uint64(i)) - 0.5)
	}
	return x
}

// at is the loss and its gradient, s steps along v.
func (u *underTest) at(v []float32, s float32) (float64, []float32) {
	moved, g := make([]float32, len(u.w)), make([]float32, len(u.w))
	for i := range u.w {
		moved[i] = u.w[i] + float32(s*v[i])
	}
	loss, _ := u.model.Grad(moved, u.x, u.y, len(u.y), g) // adversarial copies stay
	return loss, g
}

// smooth is a part of a model, with hyper-parameters, along which nothing changes that the
// formula holds constant.
type smooth struct {
	hyper, tensors string
	value          bool // the gradient is that of the reported value
}

// partly are the objectives that hold something constant, or have a loss for each part: an
// adversary climbs what the model descends, widths and weights learn from different examples,
// and a calibrated model stays as it is.
var partly = map[string][]smooth{
	"aldr":              {{"{alpha: 1e9, softplus: true}", "*", true}},
	"correctness_aware": {{"{}", "objective.*", true}},
	"latency_nas":       {{"{}", "objective.alpha", true}, {"{}", "objective.head.*", false}},
	"meco":              {{"{gamma: 1e-9}", "fc*", false}},
	"road":              {{"{tau: 1e9}", "fc*", true}, {"{}", "objective.adversary.*", false}, {"{variant: road}", "objective.ratio.*", false}},
	"road_features":     {{"{}", "objective.adversary.*", false}, {"{}", "objective.ratio.3.*", false}},
	"sy_con":            {{"{}", "objective.*", true}, {"{}", "fc*", false}, {"{form: simclr}", "fc*", false}},
}

// Gradients and Hessian-vector products of every objective are those that differences give,
// with one chunk of examples and with several.
func TestCriterionDifferences(t *testing.T) {
	for _, name := range objective.Names() {
		d, _ := objective.Lookup(name)
		parts := partly[name]
		switch {
		case parts != nil:
		case d.Estimate || d.Alone || d.Game || d.Constant || d.Library || d.Policy != nil:
			continue // the gradient is not that of the value, or it is not of examples
		default:
			parts = []smooth{{"{}", "*", true}}
		}
		for _, part := range parts {
			for _, n := range []int{20, 100} {
				t.Run(fmt.Sprint(name, " ", part.tensors, " ", n), func(t *testing.T) {
					t.Parallel()
					newUnderTest(t, name, n, "objective.hyper="+part.hyper).differences(t, part, !d.Flat)
				})
			}
		}
	}
}

func (u *underTest) differences(t *testing.T, part smooth, second bool) {
	v, at := draw(3, len(u.w)), 0
	for _, x := range u.model.Tensors() {
		if at += x.Len; !optim.Match(part.tensors, x.Name) {
			clear(v[at-x.Len : at])
		}
	}
	const h = 1e-3
	up, gUp := u.at(v, h)
	down, gDown := u.at(v, -h)
	_, g := u.at(v, 0)
	hv := make([]float32, len(u.w))
	u.model.HVP(u.w, v, u.x, u.y, len(u.y), hv)
	slope, worst, size := 0.0, 0.0, 0.0
	for i := range g {
		if v[i] != 0 {
			slope += float64(g[i]) * float64(v[i])
			worst = max(worst, math.Abs(float64(gUp[i]-gDown[i])/(2*h)-float64(hv[i])))
			size = max(size, math.Abs(float64(hv[i])))
		}
	}
	if d := (up - down) / (2 * h); slope == 0 || part.value && math.Abs(d-slope) > 2e-3*(0.1+math.Abs(slope)) {
		t.Errorf("slope %v, by differences %v", slope, d)
	}
	if second && worst > 2e-2*(0.1+size) {
		t.Errorf("a Hessian-vector product is off by %v of %v", worst, size)
	}
}

// After the first, a gradient takes no memory, whatever the objective learns or remembers.
func TestCriterionAllocations(t *testing.T) {
	for _, name := range objective.Names() {
		if d, _ := objective.Lookup(name); d.Alone || d.Constant || d.Library || d.Policy != nil || d.Game || name == "voice_grpo" {
			continue // not of labelled examples, or one that samples answers
		}
		u := newUnderTest(t, name, 20)
		g := make([]float32, len(u.w))
		if n := testing.AllocsPerRun(2, func() { u.grad(u.w, g) }); n > 0 {
			t.Errorf("%s: %v allocations", name, n)
		}
	}
}

// Comp-sum with tau 1 is cross-entropy, to the bit; with weights, which are all 1 where
// classes are equally frequent, it is a formula, and the same but for rounding.
func TestCrossEntropyAsObjective(t *testing.T) {
	plain, same := newUnderTest(t, "", 100), newUnderTest(t, "comp_sum", 100)
	weighed := newUnderTest(t, "", 100, "data.balance=true")
	if same.lossAdapter != nil || weighed.lossAdapter == nil {
		t.Fatalf("a formula computes comp_sum: %v, weights: %v", same.lossAdapter != nil, weighed.lossAdapter != nil)
	}
	for i := range weighed.lossAdapter.sideColumns[0].data {
		weighed.lossAdapter.sideColumns[0].data[i] = 1
	}
	for s := range 5 {
		a, ga := plain.at(draw(3, len(plain.w)), float32(s))
		b, gb := weighed.at(draw(3, len(plain.w)), float32(s))
		if math.Abs(a-b) > 1e-12*(1+a) {
			t.Fatalf("loss %v, want %v", b, a)
		}
		for i := range ga {
			if math.Abs(float64(ga[i]-gb[i])) > 1e-8 {
				t.Fatalf("step %d: element %d of the gradient is %v, want %v", s, i, gb[i], ga[i])
			}
		}
	}
}

// Who names an objective that the data do not serve hears what they lack.
func TestCriterionRefuses(t *testing.T) {
	balanced := job.Default()
	balanced.Loss.Rule, balanced.Data.Balance = "correctness_aware", true
	if _, err := NewTask(balanced); err == nil || err.Error() != "objective: weights of examples mean nothing to correctness_aware: leave out data.balance, or the column weights" {
		t.Errorf("weights for a loss without: %v", err)
	}
	objective.Register(objective.Def{Name: "two classes", Hidden: true, Classes: 2, Loss: func(b *objective.Batch) tape.Value { return b.Get("logits").Mean() }})
	for _, c := range []struct{ sets, want string }{ // sets have a line each
		{"objective=two classes", "objective: two classes is for 2 classes, and the data have 10"},
		{"objective=ctr_welfare", "objective: ctr_welfare needs bid and auction, digits has neither: data.columns, or try data.name=auctions"},
		{"objective=gmadl", "objective: gmadl needs returns, digits does not have it: data.columns, or try data.name=returns"},
		{"objective=cfg_diffusion", "objective: cfg_diffusion needs noise and unconditional, digits has neither: data.columns, or try data.name=circle"},
		{"objective=antidote", "objective: antidote needs counterpart, digits does not have it: data.columns, or try data.name=applicants"},
		{"objective=rationale_contrastive", "objective: rationale_contrastive needs rationale, digits does not have it: it is of whole examples, as in data.name=reviews"},
		{"objective={rule: oko, hyper: {k: 10}}", "objective: oko finds too few classes or examples for a batch in the training part: want more classes than k, and two examples of one of them"},
		{"objective=oko\nranks=10\ndata.partition.kind=classes\ndata.partition.classes=1", "objective: oko finds too few classes or examples for a batch in part 0 of 10: want"},
		{"objective=oko\ndata.balance=true", "objective: oko forms its own batches, and weights mean nothing there: leave out data.balance"},
	} {
		s := job.Default()
		for _, set := range strings.Split(c.sets, "\n") {
			if err := jobfile.Set(s, set); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := NewTask(s); err == nil || !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%s: %v, want %s", c.sets, err, c.want)
		}
	}
}
