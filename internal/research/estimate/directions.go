package estimate

import (
	"math"
	"slices"

	"tributary/internal/base/seeded"
	"tributary/optim"
)

// drawn are the hyper-parameters of random vectors.
func drawn(name string, count int, doc string) []optim.Hyper {
	return []optim.Hyper{
		{Name: name, Default: count, Min: 1, Max: MaxVectors, Doc: doc},
		{Name: "draw", Default: "signs", Choices: seeded.Kinds[:], Doc: "what the vectors are made of: signs are drawn 20 times as quickly as numbers from the normal distribution"},
	}
}

// MaxVectors is the maximum number of random vectors that a gradient estimate may combine.
const MaxVectors = 1 << 12

func kindOf(v optim.Values) seeded.Kind {
	return seeded.Kind(slices.Index(seeded.Kinds[:], v.String("draw")))
}

func number(name string, value, lo, hi float64, doc string) optim.Hyper {
	return optim.Hyper{Name: name, Default: value, Min: lo, Max: hi, Doc: doc}
}

var inf = math.Inf(1)

func init() {
	Register(Def{
		Name:  "directions",
		Doc:   "slopes along random directions",
		Paper: "Malladi et al., Fine-Tuning Language Models with Just Forward Passes, NeurIPS 2023, arXiv:2305.17333; Salimans et al., Evolution Strategies, 2017, arXiv:1703.03864; Chen et al., DeepZero, ICLR 2024, arXiv:2310.02025",
		Formula: `With K random vectors z of signs, or of normal numbers, drawn by each rank for itself,

    Σ p·z/K   with p = (f(x + mu·z) − f(x − mu·z))/(2·mu)

or, with central: false, p = (f(x + mu·z) − f(x))/mu. ranked has the places of the 2·K losses, from −1/2 to 1/2, in their place. unit divides each z by its length in each tensor, and the estimate is Σ p·mu·z/K, as in DeepZero's code.`,
		Notes: []string{
			"The mean over ranks is that over all their directions: more ranks make it better.",
			"The variance grows with the number of parameters over that of directions: rates are much lower than with gradients.",
			"The code of MeZO moves the parameters forth and back in place, so that they drift by rounding. Here they do not.",
			"What changes sign with a loss that is not finite counts as 0.",
		},
		Hypers: append(drawn("directions", 16, "random directions of each rank and step"),
			number("mu", 1e-3, 1e-12, inf, "how far away losses are taken"),
			optim.Hyper{Name: "central", Default: true, Doc: "take losses on both sides"},
			optim.Hyper{Name: "ranked", Default: false, Doc: "by the order of the losses alone, as evolution strategies"},
			optim.Hyper{Name: "unit", Default: false, Doc: "directions of length 1 in each tensor"}),
		New: func(v optim.Values) (Method, error) {
			d := directions{k: v.Int("directions"), mu: v.Float("mu"), central: v.Bool("central"), ranked: v.Bool("ranked"), unit: v.Bool("unit")}
			if d.ranked && !d.central {
				return Method{}, &optim.HyperError{Rule: "directions", Name: "ranked", Text: "ranked: compares losses on both sides: want central: true"}
			}
			losses := 2 * d.k
			if !d.central {
				losses = d.k + 1
			}
			return Method{Weigh: d.weigh, Vectors: d.k, Kind: kindOf(v), Unit: d.unit, Losses: func(int, int) int { return losses }}, nil
		},
	})
}

type directions struct {
	k                     int
	mu                    float64
	central, ranked, unit bool
}

func (d *directions) weigh(a LossSurface, _ *Step) (w []float64, loss float64) {
	up, down, sum, n := make([]float64, d.k), make([]float64, d.k), 0.0, 0.0
	if !d.central {
		sum, n = a.Here(), 1
	}
	for i := range d.k {
		up[i], down[i] = a.Loss(i, d.mu), sum
		if !d.central {
			continue
		}
		if down[i] = a.Loss(i, -d.mu); finite(up[i]) && finite(down[i]) {
			sum, n = sum+(up[i]+down[i])/2, n+1
		}
	}
	if n == 0 {
		return make([]float64, d.k), inf
	}
	if d.ranked {
		places(up, down)
	}
	per := float64(d.k) * d.mu
	if d.central {
		per *= 2
	}
	if d.unit {
		per /= d.mu
	}
	for i := range d.k {
		if up[i] -= down[i]; !finite(up[i]) {
			up[i] = 0
		}
		up[i] /= per
	}
	return up, sum / n
}

// places replaces all losses by their places in order, from −1/2 to 1/2. Of equal ones those
// of up come first.
func places(up, down []float64) {
	all := slices.Concat(up, down)
	for place, i := range ordered(all) {
		x := float64(place)/float64(len(all)-1) - 0.5
		if i < len(up) {
			up[i] = x
		} else {
			down[i-len(up)] = x
		}
	}
}

// ordered are the places of losses from the best to the worst, of equal ones in their order.
func ordered(losses []float64) []int {
	order := make([]int, len(losses))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(i, j int) int {
		switch a, b := worst(losses[i]), worst(losses[j]); {
		case a < b:
			return -1
		case a > b:
			return 1
		}
		return 0
	})
	return order
}
