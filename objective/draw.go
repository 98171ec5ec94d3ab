package objective

import (
	"cmp"
	"slices"

	"tributary/internal/base/rng"
	"tributary/optim"
	"tributary/tape"
)

// Moment identifies the batch whose loss is being computed. An objective's random draws depend only on the Moment, so a
// worker that recomputes a batch draws the same numbers.
type Moment struct {
	Job   rng.Key // random key that all batches of the job share
	Own   rng.Key // random key of this batch
	Epoch uint64
	Stage Stage
	Share float64 // fraction of all examples that the batch holds

	// In a job with an environment, Epoch is the number of the rollout and the following fields are set.
	Reuse    int     // number of earlier batches from this rollout
	Last     bool    // this is the rollout's last batch
	Part     string  // term of the formula that [Policy.Step] requests; empty for the loss
	Progress float64 // fraction of the job that was done when the rollout was sampled
}

// drawn is a column of the batch or, if it has none of that name, numbers drawn for it.
func (b *Batch) drawn(name string, rows, cols int, draw func(k rng.Key, i uint64) float64) tape.Value {
	if b.Has(name) {
		return b.Get(name)
	}
	v, k := b.tape.Full(rows, cols, 0), b.moment.Own.WithString(name)
	for i := range v.Data() {
		v.Data()[i] = draw(k, uint64(i))
	}
	return v
}

// Draw is a batch sampler for objectives whose examples belong together. It appends example indexes from the pool p to
// dst, about as many as in drawn, which is the batch that the default sampler chose. It appends nothing if the pool
// cannot supply a batch.
type Draw func(dst, drawn []int, p *Pool, v optim.Values, k rng.Key) []int

// Pool holds the examples that one rank's batches are sampled from.
type Pool struct {
	examples []int
	value    func(column string, example int) float64
	by       map[string]*parted
}

// parted is a pool by the values of a column.
type parted struct {
	values [][]int     // examples of each value, in the order in which values come
	of     map[int]int // example → place of its value
}

// NewPool returns a pool of the given example indexes. value returns an example's value in a named column, or in
// `labels`.
func NewPool(examples []int, value func(column string, example int) float64) *Pool {
	return &Pool{examples: examples, value: value, by: map[string]*parted{}}
}

func (p *Pool) parted(column string) *parted {
	x := p.by[column]
	if x == nil {
		x = &parted{of: make(map[int]int, len(p.examples))}
		at := map[float64]int{}
		for _, e := range p.examples {
			v := p.value(column, e)
			i, known := at[v]
			if !known {
				i = len(x.values)
				at[v], x.values = i, append(x.values, nil)
			}
			x.values[i] = append(x.values[i], e)
			x.of[e] = i
		}
		p.by[column] = x
	}
	return x
}

// whole draws all examples with the same value of a column together: those of the drawn
// ones, as long as the batch has fewer.
func whole(column string) Draw {
	return func(dst, drawn []int, p *Pool, _ optim.Values, _ rng.Key) []int {
		x, from := p.parted(column), len(dst)
		for _, e := range drawn {
			if len(dst)-from >= len(drawn) {
				break
			}
			if group := x.values[x.of[e]]; !slices.Contains(dst[from:], e) {
				dst = append(dst, group...)
			}
		}
		return dst
	}
}

// lists calls f with the examples that have the same number in a column, from the least
// number on, and returns how many numbers there are.
func (b *Batch) lists(column string, f func(examples []int)) (n int) {
	id := b.Get(column).Data()
	order := b.every(0, 1, len(id))
	slices.SortStableFunc(order, func(i, j int) int { return cmp.Compare(id[i], id[j]) })
	for ; len(order) > 0; n++ {
		to := 1
		for to < len(order) && id[order[to]] == id[order[0]] {
			to++
		}
		f(order[:to])
		order = order[to:]
	}
	return n
}
