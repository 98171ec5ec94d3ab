package dataset

import "fmt"

// Counterpart is the name of the side column that holds, for each example, a similar example from another group. For a
// data frame, the job maps it to the column with the group, and the counterparts are real rows.
const Counterpart = "counterpart"

// maxPaired is among how many examples counterparts are looked for: each meets each.
const maxPaired = 1 << 15

// likeness says how far two examples of different groups may be apart to be comparable.
type likeness struct {
	words   int     // columns of words that may differ
	numbers float32 // by how much each number may, features being from 0 to 1
}

// usual is the default likeness between an example and its counterpart.
var usual = likeness{words: 1, numbers: 0.1}

// pair gives each example the nearest comparable one of another group, or itself if there is
// none, where the column has groups.
func (d *Examples) pair(columns []Column) error {
	b := d.Column(Counterpart)
	if b == nil || b.Copies != nil {
		return nil
	}
	if d.N > maxPaired {
		return fmt.Errorf("data.columns.%s: %d examples are too many to compare each with each: want up to %d, as with data.keep", Counterpart, d.N, maxPaired)
	}
	copies, some := d.counterparts(d, columns)
	if !some {
		return fmt.Errorf("data.columns.%s: nobody has a counterpart, a row of another group with %d word and all numbers alike to a tenth of their range: leave out columns that differ between groups (data.ignore)", Counterpart, usual.words)
	}
	*b = copies
	return nil
}

// counterparts returns, for each example of d, the nearest comparable example of another group in among, or the example
// itself if there is none. It reports whether it found any.
func (d *Examples) counterparts(among *Examples, columns []Column) (copies Beside, some bool) {
	own, others := d.Column(Counterpart).Data, among.Column(Counterpart).Data
	copies = Beside{Name: Counterpart, Width: 1, Copies: make([]float32, 0, len(d.X))}
	for i := range d.N {
		best, least, found := d.row(i), float32(0), false
		for j := range among.N {
			if own[i] == others[j] {
				continue
			}
			if far, ok := usual.compare(columns, d.row(i), among.row(j)); ok && (!found || far < least) {
				best, least, found = among.row(j), far, true
			}
		}
		copies.Copies, some = append(copies.Copies, best...), some || found
	}
	return copies, some
}

// pair gives the examples of both parts their counterparts among the training examples.
func (s *Set) pair() error {
	if b := s.Test.Column(Counterpart); b != nil && b.Copies == nil && s.Train.N <= maxPaired {
		*b, _ = s.Test.counterparts(s.Train, s.Schema.Columns)
	}
	return s.Train.pair(s.Schema.Columns)
}

func (d *Examples) row(i int) []float32 { return d.X[i*d.Dim : (i+1)*d.Dim] }

// compare returns how far two examples are apart; ok says that they are comparable.
func (l likeness) compare(columns []Column, x, y []float32) (far float32, ok bool) {
	words := 0
	for i := range columns {
		c := &columns[i]
		n, differ := c.width(), false
		for k, v := range x[:n] {
			gap := max(v-y[k], y[k]-v)
			if far += gap; c.Levels == nil && gap > l.numbers {
				return far, false
			}
			differ = differ || gap > 0
		}
		if c.Levels != nil && differ {
			if words++; words > l.words {
				return far, false
			}
		}
		x, y = x[n:], y[n:]
	}
	return far, true
}
