package optim

import "fmt"

// Carried visits all state that the runner keeps between steps, so that the caller can save it or restore it in place.
// It calls vector for the parameters and for each slot, and numbers for each group of scalars. The order, names and
// lengths depend only on the layout, the rule and the number of shards.
func (r *Runner[T]) Carried(vector func(name string, x []T), numbers func(name string, x []float64)) {
	t := []float64{float64(r.k.T)} // exact below 2^53
	numbers("steps", t)
	r.k.T = uint64(t[0])
	numbers("model", r.model)
	for i, p := range r.shards {
		vector(fmt.Sprintf("%d/params", i), p.w)
		copy(p.hand, p.w) // the same between two steps
		for si, x := range p.slots {
			if x != nil {
				vector(fmt.Sprintf("%d/slot/%s", i, r.spec.Slots[si].Name), x)
			}
		}
		for ti := range p.tensors {
			for si, x := range p.tensors[ti].Slots {
				if len(x) > 0 {
					numbers(fmt.Sprintf("%d/tensor/%d/%s", i, ti, r.spec.Slots[si].Name), x)
				}
			}
		}
	}
}
