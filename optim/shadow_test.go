package optim

import (
	"math"
	"slices"
	"testing"

	"tributary/internal/base/vec"
	"tributary/layout"
)

// The shadow follows the parameters as a plain loop has it, on any number of shards, and
// changes none of them.
func TestShadow(t *testing.T) {
	l := testModel(t, 7)
	for _, name := range []string{"adamw", "lamb", "adafactor", "sgd"} {
		for _, c := range []ShadowSpec{{Rate: 0.25}, {Rate: 1, Every: 3}} {
			plain, err := New[float64](name, nil)
			if err != nil {
				t.Fatal(err)
			}
			with, err := Shadow(plain, c)
			if err != nil {
				t.Fatal(err)
			}
			w := jumble[float64](l.P, 1)
			a, b := NewRunner(plain, l, w, RunnerOptions{}), NewRunner(with, l, w, RunnerOptions{Shards: 3})
			want := append([]float64(nil), w...)
			for n := 1; n <= 7; n++ {
				g := func(Role) []float64 { return jumble[float64](l.P, n+1) }
				step(a, 0.1, g)
				step(b, 0.1, g)
				next := a.Params()
				if !slices.Equal(b.Params(), next) {
					t.Fatalf("%s %+v, step %d: the parameters differ from those without a shadow", name, c, n)
				}
				if uint64(n)%max(1, c.Every) == 0 {
					vec.Axpby(want, 1-c.Rate, want, c.Rate, next)
				}
			}
			got := b.Slot("shadow")
			for _, tn := range l.Tensors {
				for i := tn.Offset; !tn.Buffer && i < tn.Offset+tn.Len; i++ {
					if math.Abs(got[i]-want[i]) > 1e-15 {
						t.Fatalf("%s %+v: element %d of the shadow is %v, want %v", name, c, i, got[i], want[i])
					}
				}
			}
		}
	}
}

func TestShadowRefuses(t *testing.T) {
	for name, c := range map[string]ShadowSpec{"adamw": {Rate: 2}, "sgd": {Every: 2}, "schedule_free_adamw": {Rate: 0.1}} {
		rule, err := New[float64](name, nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Shadow(rule, c); err == nil {
			t.Errorf("%s with %+v was taken", name, c)
		}
	}
}

// adamPass is one pass of AdamW over so many spans, as a shard makes it.
func adamPass(t testing.TB, c ShadowSpec, spans int) func() {
	rule, err := New[float32]("adamw", nil)
	if err == nil {
		rule, err = Shadow(rule, c)
	}
	if err != nil {
		t.Fatal(err)
	}
	all, tensor := make([]Span[float32], spans), &TensorState{Info: &layout.Tensor{}}
	vector := func() []float32 { return slices.Repeat([]float32{0.5}, spans*SpanLen) }
	w, out, g, slots := vector(), vector(), vector(), [][]float32{vector(), vector(), vector()}
	for i := range all {
		lo, hi := i*SpanLen, (i+1)*SpanLen
		all[i] = Span[float32]{Tensor: tensor, W: w[lo:hi], Out: out[lo:hi], Slots: cut(slots, lo, hi)}
		all[i].G[Grad] = g[lo:hi]
	}
	k := &Step{T: 1, LR: 1e-3}
	return func() {
		rule.Prepare(0, k)
		for i := range all {
			rule.Apply(0, k, &all[i])
		}
	}
}

func TestShadowAllocations(t *testing.T) {
	if n := testing.AllocsPerRun(5, adamPass(t, ShadowSpec{Rate: 0.1}, 2)); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// BenchmarkShadow is AdamW's pass over 10 M parameters without a shadow and with one.
func BenchmarkShadow(b *testing.B) {
	for i, name := range []string{"without", "with"} {
		b.Run(name, func(b *testing.B) {
			pass := adamPass(b, ShadowSpec{Rate: 0.02 * float64(i)}, 2500)
			for b.Loop() {
				pass()
			}
		})
	}
}
