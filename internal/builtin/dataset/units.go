package dataset

import (
	"fmt"
	"slices"
)

// outsideRanges returns a note for each numeric column whose scaled values in d suggest another unit than the schema's.
func (s *Schema) outsideRanges(d *Examples) (notes []string) {
	values, at := make([]float64, d.N), 0
	for i := range s.Columns {
		c := &s.Columns[i]
		if at += c.width(); c.Levels != nil || c.width() > 1 {
			continue
		}
		scaling := s.scaling(c)
		for row := range values {
			values[row] = scaling.undo(d.X[row*d.Dim+at-1])
		}
		notes = append(notes, c.outsideRange(values)...)
	}
	if s.Regression {
		for row := range values {
			values[row] = s.labelScaling().undo(d.Number(row))
		}
		notes = append(notes, s.Label.outsideRange(values)...)
	}
	return notes
}

// outsideRange returns a note if the values, which it sorts, lie far outside the range of c.
func (c *Column) outsideRange(values []float64) []string {
	const near, far = 0.1, 10 // These distances from the range are multiples of its width.
	lo, hi := float64(c.Min), float64(c.Max)
	if lo == hi {
		return nil
	}
	slices.Sort(values)
	text := func(x float64) string {
		if c.Written != nil && c.Written.Date != "" && c.Written.Date != timesOfDay {
			return asTime(c.Base + x).Format("2006-01-02")
		}
		return fmt.Sprintf("%.5g", c.Base+x)
	}
	for _, x := range []struct {
		name          string
		value, margin float64
	}{{"median", values[len(values)/2], near}, {"smallest value", values[0], far}, {"largest value", values[len(values)-1], far}} {
		if margin := x.margin * (hi - lo); x.value < lo-margin || x.value > hi+margin {
			return []string{Printable(fmt.Sprintf("%s: the %s is %s, far outside the schema's range of %s to %s: check the column's unit",
				c.title(), x.name, text(x.value), text(lo), text(hi)))}
		}
	}
	return nil
}
