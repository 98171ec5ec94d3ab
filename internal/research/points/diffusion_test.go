package points

import (
	"math"
	"testing"

	"tributary/world"
)

// constant is a model with one score for everything.
type constant float32

func (constant) Own() []float32 { return nil }

func (c constant) Scores(x []float32) []float32 {
	out := make([]float32, len(x)/3*2)
	for i := range out {
		out[i] = float32(c)
	}
	return out
}

// Whatever the first model is, it draws the data: a quarter of its points from each blob.
func TestFirstModelDrawsTheData(t *testing.T) {
	const n = 4000
	d, m := newDiffusion(10), &world.Models{Start: constant(3)}
	count := map[int]float64{}
	for _, p := range d.generate(d.denoiser(m.Start, m), n, 1, nil) {
		count[blobOf(p.x)]++
	}
	for blob := range blobs {
		if math.Abs(count[blob]/n-0.25) > 0.03 {
			t.Errorf("points by blob: %v", count)
		}
	}
}

// Deterministic steps lead from an inverted point back to the clean one.
func TestInversion(t *testing.T) {
	d, m := newDiffusion(200), &world.Models{Start: constant(0)}
	predict := d.denoiser(m.Start, m)
	for i := range 10 {
		clean := datum(1, i)
		p := d.invert(predict, []noisy{clean})[200][0]
		for p.level > 0 {
			noise := predict([]noisy{p})[0]
			p = d.noised(scaled(1/d.signal[p.level], p.x-scaled(d.noise[p.level], noise)), noise, p.level-1)
		}
		if squared(p.x-clean.x) > 0.02*0.02 {
			t.Errorf("%v came back as %v", clean.x, p.x)
		}
	}
}
