// Package points is an environment for preference optimisation of a diffusion model. Its samples are points in the
// plane from four clusters, one of which is preferred. The predicted noise is the output of the clusters' exact
// denoiser plus the change in the model's outputs since the start, so no pretraining is needed. Importing the package
// registers the environment.
package points

import (
	"fmt"
	"math"
	"slices"

	"tributary/internal/base/rng"
	"tributary/internal/research/prefer"
	"tributary/measure"
	"tributary/objective"
	"tributary/optim"
	"tributary/tape"
	"tributary/world"
)

func init() {
	world.Register(world.Def{
		Name:  "points",
		Doc:   "a diffusion model draws points from four blobs, and the upper right one is preferred; steps are levels of noise",
		Games: 64, Steps: 10, Epochs: 1,
		Settings: []string{"objective=step_spo", "model.hidden=[64]", "batch=64", "steps=400", "eval.every=50", "optimizer.hyper.lr=0.001"},
		Hypers: []optim.Hyper{
			{Name: "inversion", Default: false, Doc: "the noise of a sample comes from ReNoise inversion instead of a draw"},
			{Name: "candidates", Default: 2, Min: 2, Max: 64, Doc: "outcomes of a denoising step, of which the best and the worst are a pair"},
			{Name: "threshold", Default: 0.3, Max: 1, Doc: "by how much their chances to win must differ"},
		},
		New: newPoints,
	})
}

// tried is how many points are evaluated.
const tried = 1000

// points implements [world.World]. A unit is two noisy points, the chosen one first.
type points struct {
	world.Setup
	diffusion
	spec world.Spec
	// What the second is: another outcome of the same step, a sample of the reference, or else
	// another point of the data.
	stepwise, generated bool
}

func newPoints(s world.Setup) (world.World, error) {
	if s.Steps < 2 || s.Steps > 1000 {
		return nil, fmt.Errorf("points has 2 to 1000 levels of noise, and world.steps is %d", s.Steps)
	}
	w := &points{Setup: s, diffusion: newDiffusion(s.Steps), stepwise: slices.Contains(s.Loss.Columns, "next"), generated: slices.Contains(s.Loss.Columns, "generated")}
	w.spec = world.Spec{Shape: objective.Shape{Inputs: 3, Outputs: 2, Steps: s.Steps, Group: 2}, Units: s.Games, Unit: "pairs", Tried: fmt.Sprintf("%d points", tried),
		// target is the noise or the step's outcome; a chance of 0 to be preferred means no pair.
		Columns: []world.Column{{Name: "noisy", Rows: 2, Cols: 3}, {Name: "target", Rows: 2, Cols: 2}, {Name: "chance", Rows: 1, Cols: 1}},
		Derived: []string{"chosen", "rejected", "generated", "preference", "noise", "ref_err", "next", "mean", "ref_mean", "std"},
		Measures: []measure.Measure{{Name: "preferred", Title: "in the preferred blob", Unit: measure.Percent, Better: measure.Higher},
			{Name: "astray", Title: "in no blob", Unit: measure.Percent, Better: measure.Lower}},
	}
	return w, nil
}

// Spec returns the world's description.
func (w *points) Spec() *world.Spec { return &w.spec }

// put stores a row of a rollout.
func put(r *world.Rollout, row int, at noisy, target point) {
	copy(r.Column("noisy")[3*row:], []float32{float32(real(at.x)), float32(imag(at.x)), float32(at.level)})
	copy(r.Column("target")[2*row:], []float32{float32(real(target)), float32(imag(target))})
}

func stored(r *world.Rollout) (all []noisy) {
	for x := range slices.Chunk(r.Column("noisy"), 3) {
		all = append(all, noisy{pointOf(x), int(x[2])})
	}
	return all
}

// Sample fills r with pairs of noised points and their target noise, or with single denoising steps in stepwise mode.
func (w *points) Sample(r *world.Rollout, m *world.Models, at world.Moment) error {
	if w.stepwise {
		w.sampleSteps(r, w.denoiser(m.Now, m), at.Key)
		return nil
	}
	k := at.Key
	clean := w.labelled(r.Column("chance"), k.WithString("data"))
	if w.generated {
		for i, p := range w.generate(w.denoiser(m.Reference, m), w.Games, k.WithString("generate"), nil) {
			clean[2*i+1] = p
		}
	}
	var path [][]noisy
	if w.Hyper.Bool("inversion") {
		path = w.invert(w.denoiser(m.Now, m), clean)
	}
	for row, p := range clean { // a pair shares level and noise
		level := 1 + k.IntN(uint64(row/2), w.Steps)
		x := w.noised(p.x, normal(k.WithString("noise"), row/2), level)
		if path != nil {
			x = path[level][row]
		}
		put(r, row, x, scaled(1/w.noise[level], x.x-scaled(w.signal[level], p.x)))
	}
	return nil
}

// labelled draws pairs of the data, the better first, and writes its chance to be preferred.
func (w *points) labelled(chance []float32, k rng.Key) (clean []noisy) {
	for i := range chance {
		a, b := datum(k, 2*i), datum(k, 2*i+1)
		if w.score(a) < w.score(b) {
			a, b = b, a
		}
		clean, chance[i] = append(clean, a, b), float32(prefer.Sigmoid(w.score(a)-w.score(b)))
	}
	return clean
}

// score is the preference model, which knows the level of noise: it grows with the probability
// that the point comes from the preferred blob.
func (w *points) score(p noisy) float64 { return 4 * w.posterior(p)[0] }

// sampleSteps takes from each of the policy's trajectories one step with several outcomes.
func (w *points) sampleSteps(r *world.Rollout, predict denoiser, k rng.Key) {
	outcomes, scores := make([]noisy, w.Hyper.Int("candidates")), make([]float64, w.Hyper.Int("candidates"))
	w.generate(predict, w.Games, k.WithString("generate"), func(i int, from noisy, noise point) {
		if from.level != 2+k.IntN(uint64(i), w.Steps-1) { // the last step adds no noise
			return
		}
		for c := range outcomes {
			outcomes[c] = w.step(from, noise, normal(k.With(uint64(i)), c))
			scores[c] = w.score(outcomes[c])
		}
		pair, valid := prefer.Extremes(scores, w.Hyper.Float("threshold"))
		put(r, 2*i, from, outcomes[pair.Chosen].x)
		put(r, 2*i+1, from, outcomes[pair.Rejected].x)
		if r.Column("chance")[i] = 0; valid {
			r.Column("chance")[i] = 1
		}
	})
}

// Inputs appends the model's inputs for the batch's noisy points to x.
func (w *points) Inputs(x []float32, batch *world.Rollout) []float32 {
	return w.inputs(x, stored(batch))
}

// Derive adds to b the preference pairs and the predictions of the current and the reference model, as noise or, in
// stepwise mode, as means of the next denoising step.
func (w *points) Derive(b *objective.Batch, batch *world.Rollout, m *world.Models) {
	t, all := b.Tape(), stored(batch)
	var chosen, chances []float64
	for i, chance := range batch.Column("chance") {
		if chance > 0 {
			chosen, chances = append(chosen, float64(2*i)), append(chances, float64(chance))
		}
	}
	b.Put("chosen", t.Column(chosen))
	b.Put("rejected", t.Column(chosen).Plus(1))
	b.Put("generated", b.Get("rejected"))
	b.Put("preference", t.Column(chances))

	offset := matrix(t, w.offsets(m, all))
	now, reference := b.Get(objective.Scores).Add(offset), world.Matrix(t, 2, m.Reference.Scores(w.inputs(nil, all))).Add(offset)
	if !w.stepwise {
		miss := reference.Sub(b.Get("target"))
		b.Put("predicted", now)
		b.Put("noise", b.Get("target"))
		b.Put("ref_err", miss.Mul(miss).SumRows().Scale(0.5))
		return
	}
	origins, slopes, deviations := make([]point, len(all)), make([]float64, len(all)), make([]float64, len(all))
	for i, p := range all {
		origins[i] = w.step(p, 0, 0).x
		slopes[i], deviations[i] = w.coefficients(p.level)
	}
	b.Put("next", b.Get("target"))
	b.Put("std", t.Column(deviations))
	b.Put("mean", now.Mul(t.Column(slopes)).Add(matrix(t, origins)))
	b.Put("ref_mean", reference.Mul(t.Column(slopes)).Add(matrix(t, origins)))
}

func matrix(t *tape.Tape, all []point) tape.Value {
	v := t.Full(len(all), 2, 0)
	for i, p := range all {
		v.Data()[2*i], v.Data()[2*i+1] = real(p), imag(p)
	}
	return v
}

// blobOf is the blob within three deviations of a point, or −1.
func blobOf(p point) int {
	return slices.IndexFunc(blobs[:], func(centre point) bool { return math.Sqrt(squared(p-centre)) < 3*spread })
}

// Evaluate generates points with the current model and returns the share that lands in the preferred blob and the share
// that lands in no blob.
func (w *points) Evaluate(m *world.Models) []float64 {
	count := map[int]float64{}
	for _, p := range w.generate(w.denoiser(m.Now, m), tried, rng.New(w.Seed, "points"), nil) {
		count[blobOf(p.x)]++
	}
	return []float64{count[0] / tried, count[-1] / tried}
}

// Tell generates n points with the current model and returns a line for each, with its coordinates and its blob.
func (w *points) Tell(m *world.Models, n int, k rng.Key) (lines []string) {
	names := [...]string{"no blob", "upper right blob, the preferred one", "upper left blob", "lower left blob", "lower right blob"}
	for _, p := range w.generate(w.denoiser(m.Now, m), n, k, nil) {
		lines = append(lines, fmt.Sprintf("(%5.2f, %5.2f)  %s", real(p.x), imag(p.x), names[1+blobOf(p.x)]))
	}
	return lines
}
