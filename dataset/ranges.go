package dataset

// Ranges converts examples between the scaling of a standardised schema and the scaling by range, in which every
// feature spans 0 to 1. Adversarial attacks measure their distances in the latter.
type Ranges struct{ standard, ranged []feature }

// Ranges returns the converter for s, or nil if s already scales by range.
func (s *Schema) Ranges() *Ranges {
	if s == nil || !s.Standardized {
		return nil
	}
	ranged := *s
	ranged.Standardized = false
	return &Ranges{standard: s.features(), ranged: ranged.features()}
}

// FromStandard returns the standardised examples x scaled by range. If r is nil, it returns x itself.
func (r *Ranges) FromStandard(x []float32) []float32 {
	if r == nil {
		return x
	}
	return rescaled(x, r.standard, r.ranged)
}

// ToStandard is the inverse of [Ranges.FromStandard].
func (r *Ranges) ToStandard(x []float32) []float32 {
	if r == nil {
		return x
	}
	return rescaled(x, r.ranged, r.standard)
}

func rescaled(x []float32, from, to []feature) []float32 {
	out := make([]float32, len(x))
	for i := range x {
		out[i] = to[i%len(to)].apply(float32(from[i%len(from)].undo(x[i])))
	}
	return out
}
