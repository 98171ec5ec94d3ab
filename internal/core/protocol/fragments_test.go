package protocol

import (
	"bytes"
	"math"
	"testing"

	"tributary/comm/wire"
	"tributary/layout"
)

// Quantized differences are unbiased, and each corrects the error of the one before.
func TestCommitsConverge(t *testing.T) {
	const n, draws = 131, 2000
	l, err := layout.New([]layout.Tensor{{Name: "w", Shape: []int{n}}}, 256)
	if err != nil {
		t.Fatal(err)
	}
	terms := Terms{Layout: l, Pull: wire.Int4}
	var params, shared, learners, sum, scratch [n]float32
	for i := range params {
		params[i] = float32(math.Sin(float64(i)))
	}
	for round := range uint64(draws) {
		terms.AddCommit(0, terms.AppendCommit(nil, 0, round, params[:], make([]float32, n), scratch[:]), sum[:], scratch[:])
	}
	for round := range uint64(6) {
		tail := terms.AppendCommit(nil, 0, round, params[:], shared[:], scratch[:])
		if terms.AddCommit(0, tail, learners[:], scratch[:]); learners != shared || len(tail) != 3*2+66 {
			t.Fatalf("round %d: %d bytes, equal copies: %v", round, len(tail), learners == shared)
		}
	}
	for i, want := range params {
		if math.Abs(float64(shared[i]-want)) > 1e-5 || math.Abs(float64(sum[i]/draws-want)) > 0.008 {
			t.Errorf("parameter %d is %v after six commits, and %v on average after one: want %v", i, shared[i], sum[i]/draws, want)
		}
	}
}

func TestMergeOfALongChunk(t *testing.T) {
	const n = 2500
	l, err := layout.New([]layout.Tensor{{Name: "w", Shape: []int{n}}}, 4096)
	if err != nil {
		t.Fatal(err)
	}
	var x, shared, sent, want [n]float32
	for i := range x {
		v := float32(i)
		x[i], shared[i], sent[i], want[i] = v, 7*v, 3*v, 4*v
	}
	terms := Terms{Layout: l, DiLoCo: DiLoCo{Mix: 0.25}}
	if terms.Merge(0, x[:], shared[:], sent[:]); x != want {
		t.Error("want x + 0.75·(shared − sent)")
	}
}

func FuzzPace(f *testing.F) {
	f.Add(Pace{Seconds: 2, Upload: 1}.Encode())
	f.Add(Pace{Step: math.NaN()}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if p, ok := DecodePace(b); ok && (!bytes.HasPrefix(b, p.Encode()) || !(p.Step >= 0)) {
			t.Errorf("%+v from %x", p, b)
		}
	})
}

// BenchmarkExchange is the arithmetic for which a learner's inner steps wait, on one chunk.
func BenchmarkExchange(b *testing.B) {
	const n = 1 << 17
	l, err := layout.New([]layout.Tensor{{Name: "w", Shape: []int{n}}}, n)
	if err != nil {
		b.Fatal(err)
	}
	terms := Terms{Layout: l, Push: wire.Int4, DiLoCo: DiLoCo{Mix: 1}}
	x, shared, sent := make([]float32, n), make([]float32, n), make([]float32, n)
	for i := range x {
		x[i] = float32(math.Sin(float64(i)))
	}
	b.SetBytes(4 * n)
	for b.Loop() {
		terms.EncodeUpdate(0, 0, 0, x, shared, sent)
		terms.Merge(0, x, shared, sent)
	}
}
