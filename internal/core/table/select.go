package table

import (
	"fmt"

	"tributary/internal/core/snapshot"
)

// Selection chooses rows of a checkpoint's section, and some of their values. It never chooses an expired row.
type Selection struct {
	After uint64 `json:"after,omitempty"` // only the rows whose last push produced a later version
	Lo    int    `json:"lo,omitempty"`    // the values Lo to Hi−1 of each row, whose weights come first
	Hi    int    `json:"hi,omitempty"`
}

// From returns the selected rows of a section of one of the tables, for [Selection.Cut].
func (s Selection) From(tables []Table, section *snapshot.Section) ([]byte, error) {
	at, ok := PlaceOf(section.Name)
	index := Find(tables, at.Table)
	if !ok || index < 0 || s.Lo < 0 || s.Lo > s.Hi || s.Hi > tables[index].listWidth(at.List) {
		return nil, fmt.Errorf("%w %q: it has no values %d to %d", ErrSection, section.Name, s.Lo, s.Hi)
	}
	p, err := tables[index].Decode(at, section.Raw)
	if err != nil {
		return nil, err
	}
	var rows []byte
	for i := range p.Len() {
		if r := p.record(i); p.last(i) > s.After && !p.Expired(i) {
			rows = append(append(rows, r[:headBytes]...), r[recordSize(s.Lo):recordSize(s.Hi)]...)
		}
	}
	return rows, nil
}

// Row is a selected row.
type Row struct {
	ID     int64
	Last   uint64 // the version that its last push produced
	Values []byte // little-endian float32
}

// Cut returns the first of the rows that [Selection.From] has returned, and the others. It reports whether there is one.
func (s Selection) Cut(rows []byte) (first Row, rest []byte, ok bool) {
	n := recordSize(s.Hi - s.Lo)
	if len(rows) < n {
		return Row{}, nil, false
	}
	return Row{int64(le.Uint64(rows)), le.Uint64(rows[8:]), rows[headBytes:n]}, rows[n:], true
}
