package objective

import (
	"math"
	"math/rand/v2"
	"testing"

	"tributary/internal/builtin/train"
)

// scores of n examples and k classes, with labels.
func scores(n, k int) (z []float64, labels []int) {
	r := rand.New(rand.NewPCG(uint64(n), uint64(k)))
	z, labels = make([]float64, n*k), make([]int, n)
	for i := range z {
		z[i] = r.NormFloat64()
	}
	for i := range labels {
		labels[i] = r.IntN(k)
	}
	return z, labels
}

// A loss of the same shapes again takes no memory.
func TestAllocations(t *testing.T) {
	for _, name := range Names() {
		l, err := New(Config{Rule: name})
		if err != nil {
			t.Fatal(err)
		}
		if l.Own != nil || l.Memory != nil || l.Library || l.Policy != nil {
			continue
		}
		step := l.prepared(&shape{"usual", 32, func(i int) float64 { return math.Sin(float64(i)) }, 1})
		step()
		if n := testing.AllocsPerRun(10, func() { step() }); n > 0 {
			t.Errorf("%s: %v allocations", name, n)
		}
	}
}

// BenchmarkLoss is a loss of 32 × 10 scores beside the gradient of the model that they are
// usually of.
func BenchmarkLoss(b *testing.B) {
	z, labels := scores(32, 10)
	for _, name := range []string{"comp_sum", "ldr", "acls", "active_passive"} {
		b.Run(name, func(b *testing.B) {
			l, err := New(Config{Rule: name})
			if err != nil {
				b.Fatal(err)
			}
			b.ReportAllocs()
			for b.Loop() {
				l.Begin(labels)
				l.Column("logits", 32, 10, z)
				l.Take("logits")
			}
		})
	}
	b.Run("model", func(b *testing.B) {
		m, err := train.NewModel(train.ModelSpec{Kind: "mlp", Hidden: []int{128}}, train.Shape{Dim: 64, Classes: 10})
		if err != nil {
			b.Fatal(err)
		}
		p := 0
		for _, t := range m.Tensors() {
			p += t.Len
		}
		x, y, w, g := make([]float32, 32*64), make([]int32, 32), make([]float32, p), make([]float32, p)
		for i := range w {
			w[i] = rand.Float32() - 0.5
		}
		for i := range x {
			x[i] = rand.Float32()
		}
		for b.Loop() {
			m.Grad(w, x, y, 32, g)
		}
	})
}
