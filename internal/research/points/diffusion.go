package points

import (
	"math"

	"tributary/internal/base/rng"
	"tributary/internal/research/prefer"
	"tributary/world"
)

// point is one of the plane.
type point = complex128

func pointOf(x []float32) point       { return complex(float64(x[0]), float64(x[1])) }
func scaled(k float64, p point) point { return complex(k*real(p), k*imag(p)) }
func squared(p point) float64         { return real(p)*real(p) + imag(p)*imag(p) }

func normal(k rng.Key, i int) point { return complex(k.Normal(uint64(2*i)), k.Normal(uint64(2*i+1))) }

// The data are Gaussian blobs with these centres and this deviation.
var blobs = [...]point{1 + 1i, -1 + 1i, -1 - 1i, 1 - 1i}

const spread = 0.25

// noisy is a point at a level of noise; level 0 is clean.
type noisy struct {
	x     point
	level int
}

func datum(k rng.Key, i int) noisy {
	return noisy{x: blobs[k.With(0).IntN(uint64(i), len(blobs))] + scaled(spread, normal(k, i))}
}

// diffusion is a cosine schedule: at each level the factors of the clean point and of the noise.
type diffusion struct{ signal, noise []float64 }

func newDiffusion(levels int) (d diffusion) {
	for level := range levels + 1 {
		sin, cos := math.Sincos(1.4 * float64(level) / float64(levels))
		d.signal, d.noise = append(d.signal, cos), append(d.noise, sin)
	}
	return d
}

func (d diffusion) noised(clean, noise point, level int) noisy {
	return noisy{scaled(d.signal[level], clean) + scaled(d.noise[level], noise), level}
}

// variance returns the variance of a blob at the given noise level.
func (d diffusion) variance(level int) float64 {
	return squared(complex(spread*d.signal[level], d.noise[level]))
}

// posterior is the probability of each blob that p comes from it.
func (d diffusion) posterior(p noisy) (of [len(blobs)]float64) {
	for i, centre := range blobs {
		of[i] = -squared(p.x-scaled(d.signal[p.level], centre)) / (2 * d.variance(p.level))
	}
	prefer.Normalize(of[:])
	for i, x := range of {
		of[i] = math.Exp(x)
	}
	return of
}

func (d diffusion) inputs(x []float32, all []noisy) []float32 {
	for _, p := range all {
		x = append(x, float32(real(p.x)), float32(imag(p.x)), float32(d.signal[p.level]))
	}
	return x
}

// offsets are what is added to a model's scores: the expected noise, less the first scores.
func (d diffusion) offsets(m *world.Models, all []noisy) []point {
	out, first := make([]point, len(all)), m.Start.Scores(d.inputs(nil, all))
	for i, p := range all {
		away := p.x
		for blob, share := range d.posterior(p) {
			away -= scaled(share*d.signal[p.level], blobs[blob])
		}
		out[i] = scaled(d.noise[p.level]/d.variance(p.level), away) - pointOf(first[2*i:])
	}
	return out
}

// denoiser predicts the noise in points.
type denoiser func(all []noisy) []point

func (d diffusion) denoiser(model world.Model, m *world.Models) denoiser {
	return func(all []noisy) []point {
		out := d.offsets(m, all)
		scores := model.Scores(d.inputs(nil, all))
		for i := range out {
			out[i] += pointOf(scores[2*i:])
		}
		return out
	}
}

// coefficients are the factors of the predicted and of the fresh noise in the step down from a
// level: DDIM with η = 1.
func (d diffusion) coefficients(level int) (slope, deviation float64) {
	kept := d.signal[level] / d.signal[level-1]
	added := 1 - kept*kept
	return -added / (kept * d.noise[level]), math.Sqrt(added) * d.noise[level-1] / d.noise[level]
}

func (d diffusion) step(p noisy, predicted, fresh point) noisy {
	slope, deviation := d.coefficients(p.level)
	return noisy{scaled(d.signal[p.level-1]/d.signal[p.level], p.x) + scaled(slope, predicted) + scaled(deviation, fresh), p.level - 1}
}

// generate draws n clean points. visit, unless nil, sees each before each step.
func (d diffusion) generate(predict denoiser, n int, k rng.Key, visit func(i int, p noisy, predicted point)) []noisy {
	all, top := make([]noisy, n), len(d.signal)-1
	for i := range all {
		all[i] = noisy{normal(k, i), top}
	}
	for step := range uint64(top) {
		for i, predicted := range predict(all) {
			if visit != nil {
				visit(i, all[i], predicted)
			}
			all[i] = d.step(all[i], predicted, normal(k.With(step), i))
		}
	}
	return all
}

// invert returns, level by level, the points from which deterministic steps lead to the clean
// ones. Each prediction is averaged with the one at its own result (ReNoise).
func (d diffusion) invert(predict denoiser, clean []noisy) [][]noisy {
	path := [][]noisy{clean}
	for level := range len(d.signal) - 1 {
		from, to := path[level], make([]noisy, len(clean))
		first := predict(from)
		climb := func(second []point) {
			for i, p := range from {
				noise := scaled(0.5, first[i]+second[i])
				to[i] = d.noised(scaled(1/d.signal[level], p.x-scaled(d.noise[level], noise)), noise, level+1)
			}
		}
		climb(first)
		climb(predict(to))
		path = append(path, to)
	}
	return path
}
