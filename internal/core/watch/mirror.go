package watch

import (
	"cmp"
	"slices"
)

// Take applies the changes n from another history, which may be in another process, so that h mirrors it. If n.Whole is
// set, h must be empty.
func (h *History) Take(n *News) {
	h.changes++
	for _, p := range n.Patches {
		c := h.curves[p.Curve]
		if c == nil {
			if len(h.curves) >= MaxCurves {
				continue
			}
			if h.curves == nil {
				h.curves = map[string]*curve{}
			}
			c = &curve{}
			h.curves[p.Curve] = c
		}
		c.replace(p, h.changes)
	}
	for _, e := range n.Events {
		h.Note(e)
	}
}

// replace applies the patch p to the curve, unless the result would be invalid.
func (c *curve) replace(p Patch, change uint64) {
	i := slices.IndexFunc(c.Stretches, func(s Stretch) bool { return s.From >= p.From })
	if i < 0 {
		i = len(c.Stretches)
	}
	made := curve{Width: p.Width, Stretches: slices.Concat(c.Stretches[:i], p.Stretches), Last: p.Last, truncated: change}
	for j := i; j < len(made.Stretches); j++ {
		made.Stretches[j].change = change
	}
	if made.valid() {
		*c = made
	}
}

// Last returns the latest value of the named curve, or the mean of its last bucket if a rollback has removed that
// value. ok is false if the curve has no values.
func (h *History) Last(name string) (x float64, ok bool) {
	if c := h.curves[name]; c != nil && len(c.Stretches) > 0 {
		return *cmp.Or(c.Last, &c.Stretches[len(c.Stretches)-1].Mean), true
	}
	return 0, false
}

// Newest returns the latest event of kind k, and reports whether there is one.
func (h *History) Newest(k EventKind) (e Event, ok bool) {
	for _, e := range slices.Backward(h.events) {
		if e.Kind == k {
			return e, true
		}
	}
	return e, false
}
