package table

import (
	"fmt"
	"slices"

	"tributary/internal/core/snapshot"
)

// Restorer loads a bucket from the sections of a checkpoint, one at a time and in any order.
type Restorer struct {
	b       *Bucket
	version uint64
	lists   []restoredList // nil before the first section
	err     error
}

// restoredList holds what has arrived of one list of a checkpoint.
type restoredList struct {
	pieces int          // 0 before its first piece
	got    map[int]undo // by index; the pieces of list 0 go straight into the bucket and are empty here
}

// AnyVersion makes [Bucket.NewRestorer] take the version from the first section.
const AnyVersion = ^uint64(0)

// NewRestorer empties the bucket and begins to load it from its chunk's sections in a checkpoint of version v.
func (b *Bucket) NewRestorer(v uint64) *Restorer {
	b.Reset()
	return &Restorer{b: b, version: v}
}

// Add loads a section of the bucket's chunk, and keeps no reference to it. It ignores sections that do not belong to the
// bucket's table, and those that it has seen. [Restorer.Finish] reports any error.
func (r *Restorer) Add(s snapshot.Section) {
	if at, ok := PlaceOf(s.Name); ok && at.Table == r.b.table.Name && r.err == nil {
		r.err = r.add(at, s.Raw)
	}
}

func (r *Restorer) add(at Place, raw []byte) error {
	p, err := r.b.table.Decode(at, raw)
	if err != nil {
		return err
	}
	if r.lists == nil {
		r.lists = make([]restoredList, p.Lists)
	}
	if r.version == AnyVersion {
		r.version = p.Version
	}
	if p.Version != r.version || p.Lists != len(r.lists) {
		return fmt.Errorf("%w %q: it has version %d and %d lists, want %d and %d", ErrSection, at, p.Version, p.Lists, r.version, len(r.lists))
	}
	list := &r.lists[at.List]
	if list.pieces == 0 {
		list.pieces, list.got = p.Pieces, map[int]undo{}
	}
	if p.Pieces != list.pieces {
		return fmt.Errorf("%w %q: its list has %d pieces, want %d", ErrSection, at, p.Pieces, list.pieces)
	}
	if _, seen := list.got[at.Index]; seen {
		return nil
	}
	if at.List > 0 {
		list.got[at.Index] = undoOf(&p)
		return nil
	}
	list.got[at.Index] = undo{}
	b := r.b
	for i := range p.Len() {
		if b.index.find(p.ID(i), &b.rows) != none {
			return fmt.Errorf("%w %q: id %d has two rows", ErrSection, at, p.ID(i))
		}
		row := b.add(p.ID(i))
		b.rows.setPushed(row, p.last(i))
		if p.CopyRow(b.rows.values(row), i); b.rows.expires {
			b.rows.age(row).last = p.last(i)
		}
	}
	return nil
}

func undoOf(p *Piece) undo {
	u := undo{make([]int64, p.Len()), make([]uint64, p.Len()), make([]float32, p.Len()*p.width)}
	for i := range u.ids {
		u.ids[i], u.last[i] = p.ID(i), p.last(i)
		p.CopyRow(u.weights[i*p.width:(i+1)*p.width], i)
	}
	return u
}

// Finish completes the bucket. If a section was malformed or is missing, it leaves the bucket empty and returns an error
// that wraps [ErrSection]. A checkpoint of version 0 needs no section. [Bucket.Oldest] then tells how many older versions
// the checkpoint had.
func (r *Restorer) Finish() error {
	b := r.b
	if r.err == nil {
		b.undos, r.err = r.undos()
	}
	if r.err != nil {
		b.Reset()
		return r.err
	}
	b.version, b.undos = r.version, b.latestUndos(b.keep)
	if b.rows.expires {
		byAge := make([]Keyed, b.rows.end)
		for i := range byAge {
			byAge[i] = Keyed{int64(b.rows.last(position(i + 1))), uint32(i + 1)}
		}
		Sort(byAge, make([]Keyed, len(byAge)))
		for _, row := range byAge {
			b.enlist(position(row.Index), uint64(row.ID))
		}
		b.expire()
	}
	return nil
}

// undos checks that every list is complete, and returns the undo records, the oldest first.
func (r *Restorer) undos() ([]undo, error) {
	name := r.b.table.Name
	if r.lists == nil && r.version > 0 {
		return nil, fmt.Errorf("%w %q: it is missing", ErrSection, Place{Table: name})
	}
	var undos []undo
	for n, list := range slices.Backward(r.lists) {
		var u undo
		for index := range max(list.pieces, 1) {
			part, ok := list.got[index]
			if !ok {
				return nil, fmt.Errorf("%w %q: it is missing", ErrSection, Place{name, n, index})
			}
			if len(u.ids) > 0 && len(part.ids) > 0 && part.ids[0] <= u.ids[len(u.ids)-1] {
				return nil, fmt.Errorf("%w %q: its ids do not follow those of the piece before", ErrSection, Place{name, n, index})
			}
			u = undo{append(u.ids, part.ids...), append(u.last, part.last...), append(u.weights, part.weights...)}
		}
		if n > 0 {
			undos = append(undos, u)
		}
	}
	return undos, nil
}
