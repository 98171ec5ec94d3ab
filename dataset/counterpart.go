package dataset

import "fmt"

// Counterpart is the name of the side column that holds, for each example, a similar example from another group. For a
// table, the job maps it to the column with the group, and the counterparts are real rows.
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
	group, some := b.Data, false
	copies := Beside{Name: b.Name, Width: 1, Copies: make([]float32, 0, len(d.X))}
	for i := range d.N {
		best, least := i, float32(0)
		for j := range d.N {
			if group[i] == group[j] {
				continue
			}
			if far, ok := usual.compare(columns, d.row(i), d.row(j)); ok && (best == i || far < least) {
				best, least, some = j, far, true
			}
		}
		copies.Copies = append(copies.Copies, d.row(best)...)
	}
	if !some {
		return fmt.Errorf("data.columns.%s: nobody has a counterpart, a row of another group with %d word and all numbers alike to a tenth of their range: leave out columns that differ between groups (data.ignore)", Counterpart, usual.words)
	}
	*b = copies
	return nil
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
