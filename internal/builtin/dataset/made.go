package dataset

import (
	"slices"

	"tributary/internal/base/rng"
)

// recipe is a data set that is made, for objectives that need more of examples than features
// and a class. It is the same for every seed of a job, and on every processor: no formula
// has more than +, −, ×, / and the square root.
type recipe struct {
	name    string
	dim     int
	classes []string
	n       int      // examples; the last fifth is for testing
	beside  []Beside // names and widths; those with Copies are copies
	// example returns features, class and what is beside them, of example i with random
	// numbers of its own.
	example func(i int, k rng.Key) (x []float64, class int, beside [][]float64)
}

// recipes are those that [Names] lists.
var recipes = []recipe{auctions, lists, returns, applicants, reviews, circle, causes, knapsacks, blank}

// Made returns the name of the first built-in generated data set that has the given side column, or "" if none has it.
// copies reports whether the column holds copies of examples, which a CSV file cannot provide.
func Made(column string) (name string, copies bool) {
	if column == targetDomain {
		return "domains", true
	}
	for _, r := range recipes {
		if i := slices.IndexFunc(r.beside, func(b Beside) bool { return b.Name == column }); i >= 0 {
			return r.name, r.beside[i].Copies != nil && column != Counterpart
		}
	}
	return "", false
}

func made(name string) *Set {
	i := slices.IndexFunc(recipes, func(r recipe) bool { return r.name == name })
	if i < 0 {
		return nil
	}
	r := &recipes[i]
	all := &Examples{Name: name, Dim: r.dim, Classes: len(r.classes), N: r.n, Beside: slices.Clone(r.beside)}
	key := rng.New(1, name)
	for i := range r.n {
		x, class, beside := r.example(i, key.With(uint64(i)))
		all.X, all.Y = append(all.X, single(x)...), append(all.Y, int32(class))
		for j := range all.Beside {
			if b := &all.Beside[j]; b.Copies != nil {
				b.Copies = append(b.Copies, single(beside[j])...)
			} else {
				b.Data = append(b.Data, beside[j]...)
			}
		}
	}
	split := &Split{}
	for i := range r.n {
		if i < r.n-r.n/5 {
			split.Train = append(split.Train, i)
		} else {
			split.Test = append(split.Test, i)
		}
	}
	s := &Set{Schema: &Schema{Format: "libsvm", Classes: r.classes, Columns: []Column{{Max: 1, Features: r.dim}}}}
	s.Train, s.Test = all.part(split)
	return s
}

func single(x []float64) []float32 {
	out := make([]float32, len(x))
	for i, v := range x {
		out[i] = float32(v)
	}
	return out
}

// uniform are n numbers from 0 to 1.
func uniform(k rng.Key, n int) []float64 {
	x := make([]float64, n)
	for i := range x {
		x[i] = k.Float64(uint64(i))
	}
	return x
}

// copies marks a column that holds copies of examples.
func copies(name string, width int) Beside {
	return Beside{Name: name, Width: width, Copies: []float32{}}
}
