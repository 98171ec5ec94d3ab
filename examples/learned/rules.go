package main

import (
	"math/rand/v2"

	"tributary/internal/builtin/train"
)

// rule is a learned update rule, and the model that it learns on.
type rule struct {
	name, hyper string // as in a job file
	model       train.ModelSpec
	arrays      []array
}

// array is a part of the weights; without rows it is a vector.
type array struct {
	name       string
	rows, cols int
	first      map[int]float64 // elements that do not begin at 0
	noise      float64         // deviation of what is added to all at first
}

var rules = map[string]*rule{
	"learned": {"learned", "{features: momenta, step: 0.01}", train.ModelSpec{Kind: "softmax"}, perceptron},
	"mu_lo":   {"mu_lo", "{features: momenta, step: 0.01, hidden: fc2.weight, scale: 8}", train.ModelSpec{Kind: "mlp", Hidden: []int{8, 8}}, perceptron},
	"l2o_pa":  {"l2o_pa", "{lr: 1}", train.ModelSpec{Kind: "softmax"}, recurrent(2)},
}

// perceptron has four hidden units, and begins by putting out a mean of the gradient.
var perceptron = []array{
	{name: "w0", rows: 19, cols: 4, first: map[int]float64{16: 1, 17: -1}}, {name: "b0", cols: 4},
	{name: "w1", rows: 4, cols: 2, first: map[int]float64{0: 1, 2: -1}}, {name: "b1", cols: 2},
}

// recurrent is the network of l2o_pa with n units. It begins near gradient descent.
func recurrent(n int) []array {
	var all []array
	for i, layer := range []string{"_l0", "_l1"} {
		all = append(all, array{name: "lstm.weight_ih" + layer, rows: 4 * n, cols: []int{2, n}[i], noise: 0.5}, array{name: "lstm.weight_hh" + layer, rows: 4 * n, cols: n, noise: 0.5},
			array{name: "lstm.bias_ih" + layer, cols: 4 * n}, array{name: "lstm.bias_hh" + layer, cols: 4 * n})
	}
	return append(all, array{name: "linear.weight", rows: n, cols: n, noise: 0.5}, array{name: "linear.bias", cols: n, noise: 0.5},
		array{name: "linear_p.weight", rows: 1, cols: n}, array{name: "linear_p.bias", cols: 1},
		array{name: "linear_a.weight", rows: 1, cols: n}, array{name: "linear_a.bias", cols: 1, first: map[int]float64{0: -2}})
}

// start are the first weights, array after array.
func (r *rule) start() (w []float64) {
	random := rand.New(rand.NewPCG(3, 4))
	for _, a := range r.arrays {
		for i := range max(1, a.rows) * a.cols {
			w = append(w, a.first[i]+a.noise*random.NormFloat64())
		}
	}
	return w
}

// named are the weights as the rule takes them.
func (r *rule) named(w []float64) map[string]any {
	all := map[string]any{}
	for _, a := range r.arrays {
		rows := make([]any, max(1, a.rows))
		for i := range rows {
			row := make([]any, a.cols)
			for j := range row {
				row[j], w = w[0], w[1:]
			}
			rows[i] = row
		}
		if all[a.name] = rows; a.rows == 0 {
			all[a.name] = rows[0]
		}
	}
	return all
}
