package dataset

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// named are the columns of a data frame that objectives take ([Source.Columns]). A word is the
// number of those before it.
type named struct {
	beside Beside
	at     int
	read   verdict
	key    func(word string) string
	words  map[string]float64
}

// named finds the columns by name, in alphabetical order.
func (s *Source) named(v *survey) (out []named, errs []error) {
	for _, name := range slices.Sorted(maps.Keys(s.Columns)) {
		at, err := v.sideColumn("data.columns."+name, s.Columns[name])
		if err != nil {
			errs = append(errs, err)
			continue
		}
		c, n := &v.columns[at], named{beside: Beside{Name: name, Width: 1}, at: at, read: v.numbersOrWords(at, at != v.label), key: v.key, words: map[string]float64{}}
		lacks := c.missing
		if n.read.kind == number {
			lacks += c.nothing
		}
		if lacks > 0 {
			errs = append(errs, fmt.Errorf("data.columns.%s: %s lacks %d cells: fill them, or leave their rows out of the file", name, v.title(at), lacks))
		}
		switch {
		case c.nested > 0:
			errs = append(errs, fmt.Errorf("data.columns.%s: %s %s", name, v.title(at), nestedColumn))
		case n.read.open != "":
			errs = append(errs, fmt.Errorf("data.columns.%s: %s: %s", name, v.title(at), n.read.open))
		case n.read.kind == word && c.slips(c.words):
			errs = append(errs, fmt.Errorf("data.columns.%s: %s %s", name, v.title(at), c.slip()))
		}
		n.beside.Data = make([]float64, 0, v.rows)
		out = append(out, n)
	}
	return out, errs
}

// add appends what a row says.
func (n *named) add(cells []string) error {
	cell := cells[n.at]
	if n.read.kind == number {
		x, kind := n.read.numerals.read(cell, 64)
		if kind != number {
			return fmt.Errorf("data.columns.%s: %.40q is no number", n.beside.Name, cell)
		}
		n.beside.Data = append(n.beside.Data, x)
		return nil
	}
	x, known := n.words[n.key(cell)]
	if !known {
		x = float64(len(n.words))
		n.words[strings.Clone(n.key(cell))] = x
	}
	n.beside.Data = append(n.beside.Data, x)
	return nil
}
