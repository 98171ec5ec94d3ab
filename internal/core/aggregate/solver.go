package aggregate

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"tributary/internal/base/solve"
	"tributary/optim"
)

// solver is a rule that only weighs: what it declares, and how it finds weights.
type solver struct {
	spec  Spec
	solve func(k *Step)
}

// Spec returns the description of the aggregation rule.
func (r *solver) Spec() *Spec { return &r.spec }

// Solve computes the step's weights by calling the rule's solve function.
func (r *solver) Solve(k *Step) { r.solve(k) }

// matrix is the part of t that belongs to the first n rows.
func (t Triangle) matrix(n int) solve.Matrix {
	a := solve.NewMatrix(n)
	for i := range n {
		for j := range i + 1 {
			a[i][j] = t.At(i, j)
			a[j][i] = a[i][j]
		}
	}
	return a
}

// apart splits the sums of [Distances] of the first n rows into squared distances
// and squared norms.
func (t Triangle) apart(n int) (distances solve.Matrix, norms []float64) {
	distances, norms = t.matrix(n), make([]float64, n)
	for i := range n {
		norms[i], distances[i][i] = distances[i][i], 0
	}
	return distances, norms
}

// gram is the Gram matrix of the contributions, from a pass of [Dots].
func (k *Step) gram() solve.Matrix { return Triangle(k.Sums[0]).matrix(k.M) }

// distances are the squared distances between contributions, from a pass of
// [Distances].
func (k *Step) distances() solve.Matrix {
	d, _ := Triangle(k.Sums[0]).apart(k.M)
	return d
}

// preference is the hyper-parameter of rules that let the user rank objectives.
var preference = optim.Hyper{Name: "preference", Default: optim.List(nil), Max: math.Inf(1),
	Doc: "what each rank counts, a number per rank; empty: all alike, 1/m each"}

// byRank checks a hyper-parameter that is empty or has a number per rank.
func (v Values) byRank(rule, name string) (optim.List, error) {
	l := v.List(name)
	if len(l) > 0 && len(l) != v.Ranks {
		return nil, &optim.HyperError{Rule: rule, Name: name, Text: fmt.Sprintf("%s: %s has %d numbers, the job has %d ranks", rule, name, len(l), v.Ranks)}
	}
	return l, nil
}

// shares returns each contribution's fraction of the total mass. If preference is not empty, each fraction is
// multiplied by k.M and by the rank's preference.
func (k *Step) shares(preference optim.List) []float64 {
	total := solve.Sum(k.Mass)
	if k.Idle = !(total > 0); k.Idle {
		return make([]float64, k.M)
	}
	u := make([]float64, k.M)
	for i := range u {
		u[i] = k.Mass[i] / total
		if rank := k.Rows[i].Rank; len(preference) > 0 {
			u[i] = float64(float64(k.M) * k.Mass[i] / total * ofRank(preference, rank, 1))
		}
	}
	return u
}

// ofRank is the rank's number in a list, or other if the list is too short.
func ofRank(l optim.List, rank int, other float64) float64 {
	if rank < len(l) {
		return l[rank]
	}
	return other
}

// order is 0..len(x)−1 by ascending x, the lowest index of equals first.
func order(x []float64) []int {
	at := make([]int, len(x))
	for i := range at {
		at[i] = i
	}
	slices.SortStableFunc(at, func(i, j int) int { return cmp.Compare(x[i], x[j]) })
	return at
}

// take returns how much of each contribution counts, from 0 to 1, when they are taken in the given order until their
// mass is many times the average mass. The last one counts in part. With equal masses, it takes exactly the first many
// entries.
func (k *Step) take(order []int, many int) []float64 {
	part := make([]float64, k.M)
	left := float64(many) * solve.Sum(k.Mass) / float64(k.M)
	for _, i := range order {
		if m := k.Mass[i]; m >= left {
			if m > 0 {
				part[i] = left / m
			}
			break
		} else {
			part[i] = 1
			left -= m
		}
	}
	return part
}

// meanOf makes the weights those of the mean by mass of the parts that are in.
// Without any mass the step is idle.
func (k *Step) meanOf(part []float64) {
	total := 0.0
	for i, p := range part {
		total += float64(p * k.Mass[i])
	}
	if k.Idle = !(total > 0); k.Idle {
		return
	}
	for i, p := range part {
		k.Weights[i] = p * k.Mass[i] / total
	}
}

// faulty is the hyper-parameter of robust rules.
func faulty(def float64) optim.Hyper {
	return optim.Hyper{Name: "f", Default: def, Max: 1e6, Doc: "gradients that may be anything at all"}
}

// count is a whole number among the hyper-parameters.
func (v Values) count(rule, name string) (int, error) {
	x := v.Float(name)
	if x != math.Trunc(x) {
		return 0, &optim.HyperError{Rule: rule, Name: name, Text: fmt.Sprintf("%s: %s: want a whole number, got %v", rule, name, x)}
	}
	return int(x), nil
}

// tolerated reads f and checks that the job has the ranks for it.
func (v Values) tolerated(rule string, need func(f int) int) (f int, err error) {
	if f, err = v.count(rule, "f"); err == nil && v.Ranks < need(f) {
		err = fewRanks(rule, f, need(f), v.Ranks)
	}
	return f, err
}

// rank reads a hyper-parameter that names a rank beside the contributions.
func (v Values) rank(rule, name string) (Named, error) {
	r, err := v.count(rule, name)
	if err == nil && (r >= v.Ranks || v.Ranks < 2) {
		err = &optim.HyperError{Rule: rule, Name: name, Text: fmt.Sprintf("%s: %s: no rank %d, the job has %d and %s leaves one to contribute", rule, name, r, v.Ranks, rule)}
	}
	return Named{name, r}, err
}
