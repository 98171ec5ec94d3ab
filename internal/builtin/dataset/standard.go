package dataset

import "math"

// fit takes the scaling of the features and of a continuous label from the examples d, which are not scaled yet.
func (s *Source) fit(schema *Schema, d *Examples) {
	schema.fit(d.X)
	if schema.Regression {
		schema.fitLabel(d.Y)
	}
	if s.Name == "csv" && !s.ByRange && !s.Unlabelled {
		schema.standardize(d.X)
	}
}

// standardize sets the centre and the scale of each numeric column to its mean and standard deviation in x.
func (s *Schema) standardize(x []float32) {
	s.Standardized = true
	found := make([]moments, s.Dim())
	for rest := x; len(rest) > 0; rest = rest[len(found):] {
		for j := range found {
			found[j].add(rest[j])
		}
	}
	for i := range s.Columns {
		c := &s.Columns[i]
		if c.Levels == nil {
			c.Center, c.Scale = found[0].mean, found[0].deviation()
		}
		found = found[c.width():]
	}
}

// moments accumulates a mean and a variance by Welford's method, which stays accurate far from 0.
type moments struct{ n, mean, squares float64 }

// add skips NaN, which is a missing cell.
func (m *moments) add(x float32) {
	if x != x {
		return
	}
	m.n++
	distance := float64(x) - m.mean
	m.mean += distance / m.n
	m.squares += float64(distance * (float64(x) - m.mean))
}

// merge adds the values that o has accumulated, by the formula of Chan, Golub and LeVeque. o must have some.
func (m *moments) merge(o moments) {
	distance, share := o.mean-m.mean, o.n/(m.n+o.n)
	m.squares += o.squares + float64(distance*distance*m.n*share)
	m.mean += float64(distance * share)
	m.n += o.n
}

func (m *moments) deviation() float64 { return math.Sqrt(m.squares / max(1, m.n)) }
