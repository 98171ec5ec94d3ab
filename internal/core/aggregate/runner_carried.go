package aggregate

import "fmt"

// Carried visits all state that the runner keeps between steps, so that the caller can save it or restore it in place.
// It calls vector for each slot and numbers for each group of scalars. The order, names and lengths depend only on the
// layout, the rule and the numbers of ranks and shards.
func (r *Runner[T]) Carried(vector func(name string, x []T), numbers func(name string, x []float64)) {
	t := []float64{float64(r.k.T)} // exact below 2^53
	numbers("steps", t)
	r.k.T = uint64(t[0])
	numbers("state", r.state)
	for i, p := range r.shards {
		for si, of := range p.slots {
			for rank, x := range of {
				vector(fmt.Sprintf("%d/slot/%s/%d", i, r.spec.Slots[si].Name, rank), x)
			}
		}
	}
}
