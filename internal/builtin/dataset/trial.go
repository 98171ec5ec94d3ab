package dataset

import (
	"fmt"
	"slices"

	"tributary/internal/base/rng"
)

// Trial modifies the training part of a data set, for example with label noise or class imbalance, to test losses and
// optimizers under those conditions. The test part is not changed.
type Trial struct {
	LabelNoise float64 // share of the examples that get a class drawn at random, right ones included
	Tail       float64 // factor by which the last class is reduced, earlier classes less; 0 keeps all
	Keep       int     // examples that are kept, drawn at random; 0: all
	Balance    bool    // weights make up for classes that are rarer than others
	Only       []int   // classes that are kept; none: all
}

// check says why the examples have not the classes that are kept.
func (t Trial) check(d *Examples) error {
	if len(t.Only) > 0 && (slices.Min(t.Only) < 0 || slices.Max(t.Only) >= d.Classes) {
		return fmt.Errorf("data.only: want classes from 0 to %d, got %v", d.Classes-1, t.Only)
	}
	return nil
}

// Weights is the column with the weight of each example.
const Weights = "weights"

// apply changes the examples; seed is the job's.
func (t Trial) apply(d *Examples, seed uint64) {
	if len(t.Only) > 0 {
		var kept []int
		for i, c := range d.Y {
			if slices.Contains(t.Only, int(c)) {
				kept = append(kept, i)
			}
		}
		d.only(kept)
	}
	if t.LabelNoise > 0 {
		key := rng.New(seed, "label noise")
		for i := range d.Y {
			if key.Float64(uint64(2*i)) < t.LabelNoise {
				d.Y[i] = int32(key.IntN(uint64(2*i+1), d.Classes))
			}
		}
	}
	if t.Tail > 1 {
		d.only(t.tail(d, seed))
	}
	if t.Keep > 0 && t.Keep < d.N {
		order := make([]int, d.N)
		rng.New(seed, "keep").Perm(order)
		d.only(order[:t.Keep])
	}
	if t.Balance {
		d.balance()
	}
}

// tail draws examples so that class c of K keeps 1 of 1 + (tail − 1)·c/(K − 1), and one at least.
func (t Trial) tail(d *Examples, seed uint64) (kept []int) {
	quota := make([]int, d.Classes)
	for _, c := range d.Y {
		quota[c]++
	}
	for c, n := range quota {
		quota[c] = min(n, max(1, int(float64(n)/(1+float64((t.Tail-1)*float64(c)/float64(d.Classes-1))))))
	}
	order := make([]int, d.N)
	rng.New(seed, "tail").Perm(order)
	for _, i := range order {
		if c := d.Y[i]; quota[c] > 0 {
			quota[c]--
			kept = append(kept, i)
		}
	}
	return kept
}

// only keeps the given examples.
func (d *Examples) only(order []int) {
	kept := *d
	kept.N, kept.X, kept.Y, kept.text = len(order), make([]float32, len(order)*d.Dim), make([]int32, len(order)), nil
	d.Gather(order, kept.X, kept.Y)
	if d.Owner != nil {
		kept.Owner = pick(d.Owner, order)
	}
	kept.Beside = d.picked(order)
	*d = kept
}

// balance gives all classes the same weight, beside what examples weigh already. The mean
// weight is 1.
func (d *Examples) balance() {
	of, there := make([]float64, d.Classes), 0
	for _, c := range d.Y {
		if of[c] == 0 {
			there++
		}
		of[c]++
	}
	given := d.Column(Weights)
	if given == nil {
		d.Beside = append(d.Beside[:len(d.Beside):len(d.Beside)], Beside{Name: Weights, Width: 1, Data: make([]float64, d.N)})
		given = &d.Beside[len(d.Beside)-1]
		for i := range given.Data {
			given.Data[i] = 1
		}
	}
	for i, c := range d.Y {
		given.Data[i] *= float64(d.N) / float64(there) / of[c]
	}
}
