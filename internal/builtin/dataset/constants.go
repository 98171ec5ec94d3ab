package dataset

import "fmt"

// constantWatch finds the features that a schema has as constant, and in which a file has other values. Scaling turns
// all of these values into 0.
type constantWatch struct {
	value  map[int]float32 // The schema's value of each constant feature that has had no other so far.
	varies []bool          // It is indexed by feature.
}

func (s *Schema) watchConstants() *constantWatch {
	w, at := &constantWatch{value: map[int]float32{}, varies: make([]bool, s.Dim())}, 0
	for i := range s.Columns {
		c := &s.Columns[i]
		for range c.width() {
			if s.scaling(c).unit == 0 {
				w.value[at] = c.Min
			}
			at++
		}
	}
	return w
}

// see notes an example that is not scaled yet.
func (w *constantWatch) see(x []float32) {
	for at, value := range w.value {
		if x[at] != value && x[at] == x[at] {
			w.varies[at] = true
			delete(w.value, at)
		}
	}
}

// lost returns the quoted names of such features, given the names of all.
func (w *constantWatch) lost(names []string) (lost []string) {
	for at, varies := range w.varies {
		if varies {
			lost = append(lost, fmt.Sprintf("%q", names[at]))
		}
	}
	return lost
}

// notes returns a warning if there are such features.
func (w *constantWatch) notes(names []string) []string {
	lost := w.lost(names)
	if lost == nil {
		return nil
	}
	return []string{Printable(fmt.Sprintf("the schema has %s as constant, and this file has other values there, which the model cannot see: "+
		"combine the schemas of all sites, or write the schema from rows that vary", list(lost, 10)))}
}
