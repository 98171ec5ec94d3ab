package dataset

import (
	"math"
	"strconv"

	"tributary/internal/base/rng"
)

const (
	synthOwners  = 30
	synthDim     = 60
	synthClasses = 10
)

// synthetic makes the data of 30 clients that differ in their models, by alpha, and in
// their examples, by beta. Client k has a model W, b, with elements from N(uₖ, 1) and uₖ
// from N(0, α), and features from N(vₖ, Σ), with the means vₖ from N(Bₖ, 1), Bₖ from N(0, β)
// and Σ diagonal, j^−1.2. The class is that which W·x + b makes greatest. Each client's
// last fifth is for testing. α and β are deviations, as in the authors' program. It is
// the same for every seed of a job.
//
// Li et al., MLSys 2020, section 5.1, arXiv:1812.06127.
func synthetic(alpha, beta float64) *Set {
	key := rng.New(1, "synthetic")
	scale := make([]float64, synthDim) // deviations of features
	for j := range scale {
		scale[j] = math.Pow(float64(j+1), -0.6)
	}
	train := &Examples{Name: "synthetic", Dim: synthDim, Classes: synthClasses}
	test := *train
	for k := range synthOwners {
		own := key.With(uint64(k))
		n := 50 + int(math.Exp(4+2*own.WithString("size").Normal(0)))
		u := float64(alpha * own.WithString("model").Normal(0))
		at := float64(beta * own.WithString("examples").Normal(0))
		w, b, v, z := own.WithString("w"), own.WithString("b"), own.WithString("v"), own.WithString("x")
		mean := make([]float64, synthDim)
		for j := range mean {
			mean[j] = at + v.Normal(uint64(j))
		}
		model := make([]float64, synthDim*synthClasses)
		for i := range model {
			model[i] = u + w.Normal(uint64(i))
		}
		for i := range n {
			part := train
			if i >= n-n/5 {
				part = &test
			}
			x := make([]float64, synthDim)
			for j := range x {
				x[j] = mean[j] + float64(scale[j]*z.Normal(uint64(i*synthDim+j)))
				part.X = append(part.X, float32(x[j]))
			}
			class, best := 0, math.Inf(-1)
			for c := range synthClasses {
				score := u + b.Normal(uint64(c))
				for j := range x {
					score += float64(model[j*synthClasses+c] * x[j])
				}
				if score > best {
					class, best = c, score
				}
			}
			part.Y, part.Owner = append(part.Y, int32(class)), append(part.Owner, int32(k))
			part.N++
		}
	}
	schema := &Schema{Format: "libsvm", Columns: []Column{{Max: 1, Features: synthDim}}}
	for c := range synthClasses {
		schema.Classes = append(schema.Classes, strconv.Itoa(c))
	}
	return &Set{Train: train, Test: &test, Schema: schema}
}
