package worker

import (
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/base/seeded"
	"tributary/job"
	"tributary/layout"
	"tributary/optim"
)

// A push of 64 directions for a million parameters, in the chunks that a job gives them.
func TestSeedsAreSmall(t *testing.T) {
	s := job.Default()
	s.Encoding.Push, s.Estimate.Rule = "seeds", "directions"
	rec := job.NewRecord(s, []layout.Tensor{{Name: "w", Shape: []int{1e6}}})
	l, err := layout.New(rec.Tensors, rec.Spec.Chunk)
	if err != nil {
		t.Fatal(err)
	}
	bytes := l.Chunks() * len(wire.Seeds.Append(nil, nil, &wire.How{Sum: seeded.Sum{Weights: make([]float32, 64)}}))
	if t.Logf("%d bytes in %d chunks", bytes, l.Chunks()); bytes > 4*l.P/1000 {
		t.Error("more than a thousandth of the gradient")
	}
}

// BenchmarkSeeds is what a shard does for a million parameters, span by span.
func BenchmarkSeeds(b *testing.B) {
	const n = 1 << 20
	w, m, v, g := make([]float32, n), make([]float32, n), make([]float32, n), slices.Repeat([]float32{1}, optim.SpanLen)
	rule, _ := optim.New[float32]("adamw", nil)
	k, s := &optim.Step{T: 1, LR: 0.01}, &optim.Span[float32]{Tensor: &optim.TensorState{Info: &layout.Tensor{}}, Slots: make([][]float32, 2)}
	rule.Prepare(0, k)
	for name, span := range map[string]func(lo, hi int){
		"16 directions": func(lo, hi int) { seeded.Vectors{}.Combine(w[:hi-lo], lo, g[:16]) },
		"adamw": func(lo, hi int) {
			s.W, s.Out, s.G[optim.Grad], s.Slots[0], s.Slots[1] = w[lo:hi], w[lo:hi], g, m[lo:hi], v[lo:hi]
			rule.Apply(0, k, s)
		},
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				for lo := 0; lo < n; lo += len(g) {
					span(lo, lo+len(g))
				}
			}
		})
	}
}
