package aggregate

import (
	"cmp"
	"slices"
	"sync"

	"tributary/internal/base/vec"
	"tributary/optim"
)

// columnLen is how many parameters are sorted at a time: few enough that their
// contributions stay in a near cache.
const columnLen = 512

// columns helps rules that look at one parameter at a time. Its memory is used
// again, so that they allocate nothing.
type columns[T optim.Float] struct{ pool sync.Pool }

// room is memory for one span: the rows in columns of ascending order, and one
// column with its masses.
type room[T optim.Float] struct {
	all    []T
	sorted [][]T
	column []entry
}

type entry struct{ x, mass float64 }

// sorted calls f for runs of parameters, with their contributions sorted: the first
// row has the least value of each parameter. Contributions of weight 0 are left
// out.
func (c *columns[T]) sorted(k *Step, s *Span[T], f func(at int, sorted [][]T)) {
	r := c.get()
	for at := 0; at < len(s.Out); at += columnLen {
		n := min(columnLen, len(s.Out)-at)
		r.sorted = r.sorted[:0]
		if len(r.all) < k.M*columnLen {
			r.all = make([]T, k.M*columnLen)
		}
		for i := range k.M {
			if k.Weights[i] != 0 {
				row := r.all[i*columnLen:][:n]
				copy(row, s.Rows[i][at:])
				r.sorted = append(r.sorted, row)
			}
		}
		vec.SortColumns(r.sorted)
		f(at, r.sorted)
	}
	c.pool.Put(r)
}

// weighed calls f for every parameter with its contributions in ascending order and
// their masses, and makes the result the combination.
func (c *columns[T]) weighed(k *Step, s *Span[T], f func(column []entry) float64) {
	r := c.get()
	for j := range s.Out {
		r.column = r.column[:0]
		for i := range k.M {
			if k.Weights[i] != 0 && k.Mass[i] > 0 {
				r.column = append(r.column, entry{float64(s.Rows[i][j]), k.Mass[i]})
			}
		}
		slices.SortStableFunc(r.column, func(a, b entry) int { return cmp.Compare(a.x, b.x) })
		s.Out[j] = T(f(r.column))
	}
	c.pool.Put(r)
}

func (c *columns[T]) get() *room[T] {
	if r, ok := c.pool.Get().(*room[T]); ok {
		return r
	}
	return &room[T]{}
}

// even reports whether all contributions have the same mass.
func (k *Step) even() bool {
	return !slices.ContainsFunc(k.Mass, func(m float64) bool { return m != k.Mass[0] })
}

// middle is the weighted median of a column: where half of the mass is reached, or
// the mean of two neighbours if it lies between them.
func middle(column []entry) float64 {
	total, below := massOf(column), 0.0
	for i, e := range column {
		below += e.mass
		if below == total/2 && i+1 < len(column) {
			return float64(e.x/2) + float64(column[i+1].x/2)
		}
		if below >= total/2 {
			return e.x
		}
	}
	return column[len(column)-1].x
}

func massOf(column []entry) float64 {
	total := 0.0
	for _, e := range column {
		total += e.mass
	}
	return total
}
