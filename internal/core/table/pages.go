package table

import (
	"math"
	"math/bits"
)

// position is the number of a row in its bucket's pages, counted from 1.
type position uint32

// none is the position of no row.
const none position = 0

// age is what a row has only in a table whose rows expire.
type age struct {
	last         uint64   // the version that the row's last push produced; 0 if the position is free
	older, newer position // its neighbours in the bucket's list of rows, which is ordered by last
}

const (
	idBytes  = 8
	ageBytes = 16
	// pageBytes is about the largest size of the values in one page.
	pageBytes = 256 << 10
)

// page holds a fixed number of rows in slices without pointers, which the garbage collector does not scan.
type page struct {
	ids    []int64
	values []float32
	ages   []age    // nil unless the table's rows expire
	steps  []uint32 // nil unless the pages keep steps
}

// pages allocates the rows of a bucket. Growth never copies more than the first page, which starts small and doubles.
type pages struct {
	list    []page
	arena   *Arena // may be nil
	width   int    // values in a row
	shift   uint   // A full page has 1<<shift rows.
	expires bool
	steps   bool     // Rows never expire, but keep the version of their last push.
	end     position // the highest position that was ever allocated
	free    position // the first free position; its id is the next one
}

func newPages(t *Table) pages {
	rows := max(1, pageBytes/int(t.StateBytes()))
	return pages{width: t.width(), shift: uint(bits.Len(uint(rows)) - 1), expires: t.Expire > 0, steps: t.Steps && t.Expire == 0}
}

func (p *pages) locate(at position) (*page, int) {
	return &p.list[(at-1)>>p.shift], int(at-1) & (1<<p.shift - 1)
}

func (p *pages) id(at position) *int64 {
	pg, i := p.locate(at)
	return &pg.ids[i]
}

// last returns the version that the row's last push produced, or 0 for a free position. Rows that never expire do not
// store it, and all count as pushed in the first update.
func (p *pages) last(at position) uint64 {
	if !p.expires {
		return 1
	}
	return p.age(at).last
}

// pushed is like [pages.last], but also knows the last push of rows that keep steps. A version beyond 32 bits reads as
// newest, which is never too early.
func (p *pages) pushed(at position, newest uint64) uint64 {
	if !p.steps {
		return p.last(at)
	}
	if pg, i := p.locate(at); pg.steps[i] < math.MaxUint32 {
		return uint64(pg.steps[i])
	}
	return newest
}

// setPushed stores the version of a row's last push, if the pages keep steps.
func (p *pages) setPushed(at position, v uint64) {
	if p.steps {
		pg, i := p.locate(at)
		pg.steps[i] = uint32(min(v, math.MaxUint32))
	}
}

func (p *pages) values(at position) []float32 {
	pg, i := p.locate(at)
	return pg.values[i*p.width : (i+1)*p.width]
}

func (p *pages) age(at position) *age {
	pg, i := p.locate(at)
	return &pg.ages[i]
}

// allocate returns a free position. It invalidates the pointers and slices that the other methods have returned.
func (p *pages) allocate() position {
	if at := p.free; at != none {
		p.free = position(*p.id(at))
		return at
	}
	if int(p.end>>p.shift) == len(p.list) {
		p.list = append(p.list, page{})
	}
	p.end++
	if pg, i := p.locate(p.end); i == len(pg.ids) {
		p.grow(pg)
	}
	return p.end
}

// grow doubles the first page, or gives a later one its full size.
func (p *pages) grow(pg *page) {
	rows := 1 << p.shift
	if len(p.list) == 1 {
		rows = max(1, 2*len(pg.ids))
		pg.values = resized(pg.values, rows*p.width)
	} else {
		pg.values = p.arena.take(rows * p.width)
	}
	if pg.ids = resized(pg.ids, rows); p.expires {
		pg.ages = resized(pg.ages, rows)
	} else if p.steps {
		pg.steps = resized(pg.steps, rows)
	}
}

func resized[T any](old []T, n int) []T {
	s := make([]T, n)
	copy(s, old)
	return s
}

// release makes the position of an expired row available to allocate.
func (p *pages) release(at position) {
	*p.id(at), *p.age(at), p.free = int64(p.free), age{}, at
}

// reset frees all positions, and keeps the memory for the rows that follow.
func (p *pages) reset() { p.end, p.free = none, none }
