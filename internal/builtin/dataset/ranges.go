package dataset

import "slices"

// ByRange returns the schema with the scaling by range that the same rows would have given.
func (s *Schema) ByRange() *Schema {
	if !s.Standardized {
		return s
	}
	ranged := *s
	ranged.Standardized = false
	ranged.Columns = slices.Clone(s.Columns)
	for i := range ranged.Columns {
		ranged.Columns[i].Center, ranged.Columns[i].Scale = 0, 0
	}
	return &ranged
}

// Ranges converts examples between the scaling of a standardised schema and the scaling by range, in which every
// feature spans 0 to 1. Adversarial attacks measure their distances in the latter.
type Ranges struct{ standard, ranged []feature }

// Ranges returns the converter for s, or nil if s already scales by range.
func (s *Schema) Ranges() *Ranges {
	if s == nil || !s.Standardized {
		return nil
	}
	return &Ranges{standard: s.features(), ranged: s.ByRange().features()}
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

// Conversion returns the map x·factor + shift that gives each feature of s the kind of scaling that to has. It uses the
// ranges, centres and scales of the schema that is standardised. The results are nil if both have the same kind.
func (s *Schema) Conversion(to *Schema) (factors, shifts []float64) {
	var have, want []feature
	switch ours, theirs := s.Ranges(), to.Ranges(); {
	case ours != nil && theirs == nil:
		have, want = ours.standard, ours.ranged
	case ours == nil && theirs != nil:
		have, want = theirs.ranged, theirs.standard
	default:
		return nil, nil
	}
	factors, shifts = make([]float64, len(have)), make([]float64, len(have))
	for i, w := range want {
		if w.unit != 0 {
			factors[i] = have[i].unit / w.unit
			shifts[i] = (have[i].offset - w.offset) / w.unit
		}
	}
	return factors, shifts
}
