package world

import (
	"fmt"
	"slices"
)

// Column describes one named field of a rollout. For a batch of n units (see [Spec.Units]), an objective sees it as a
// matrix of n·Rows × Cols.
type Column struct {
	Name       string
	Rows, Cols int // shape per unit
	// Shared is true if the column exists once per rollout, as Rows × Cols, and every batch gets all of it.
	Shared bool
}

func (c *Column) len(units int) int {
	if c.Shared {
		units = 1
	}
	return units * c.Rows * c.Cols
}

// Rollout is a table of named columns that holds the experience that one rank sampled at once, or a batch drawn from
// it.
type Rollout struct {
	Units   int
	columns []Column
	data    [][]float32
}

// NewRollout returns a zeroed rollout with the given columns and number of units (examples).
func NewRollout(columns []Column, units int) *Rollout {
	return new(Rollout).over(make([]float32, size(columns, units)), columns, units)
}

// size is how many numbers a rollout has.
func size(columns []Column, units int) (n int) {
	for i := range columns {
		n += columns[i].len(units)
	}
	return n
}

// over makes r a view of x.
func (r *Rollout) over(x []float32, columns []Column, units int) *Rollout {
	r.Units, r.columns, r.data = units, columns, r.data[:0]
	for i := range columns {
		n := columns[i].len(units)
		r.data, x = append(r.data, x[:n:n]), x[n:]
	}
	return r
}

func find(columns []Column, name string) int {
	return slices.IndexFunc(columns, func(c Column) bool { return c.Name == name })
}

// Has reports whether the rollout has the named column.
func (r *Rollout) Has(name string) bool { return find(r.columns, name) >= 0 }

// Column returns the data of the named column, unit by unit. The caller may read and write it. Column panics if there
// is no such column.
func (r *Rollout) Column(name string) []float32 {
	i := find(r.columns, name)
	if i < 0 {
		panic(fmt.Sprintf("world: no column %q", name))
	}
	return r.data[i]
}

// copyUnit makes unit to of r what unit at of from is.
func (r *Rollout) copyUnit(to int, from *Rollout, at int) {
	for i := range r.columns {
		if c := &r.columns[i]; !c.Shared {
			n := c.Rows * c.Cols
			copy(r.data[i][to*n:], from.data[i][at*n:(at+1)*n])
		}
	}
}

// share gives r the shared columns of from.
func (r *Rollout) share(from *Rollout) {
	for i := range r.columns {
		if r.columns[i].Shared {
			r.data[i] = from.data[i]
		}
	}
}
