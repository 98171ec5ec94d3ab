package table

// index maps ids to the positions of their rows. It is a hash table with linear probing that holds no pointers. An
// entry has 32 bits of the id's hash in its high half and the row's position in its low half, and is 0 if it is empty.
// The id itself is stored only with the row, so the index grows and deletes without reading rows.
type index struct {
	entries []uint64
	used    int
}

// indexBytes is the size of the index per row just after it has grown, when it is half full.
const indexBytes = 16

func hashOf(id int64) uint32 { return uint32(mix(id)) }

// home returns the entry at which the search for a hash begins.
func (x *index) home(hash uint32) int { return int(uint64(hash) * uint64(len(x.entries)) >> 32) }

func (x *index) after(i int) int {
	if i++; i == len(x.entries) {
		return 0
	}
	return i
}

// find returns the position of the row of id among rows, or none.
func (x *index) find(id int64, rows *pages) position {
	if x.used == 0 {
		return none
	}
	hash := hashOf(id)
	for i := x.home(hash); ; i = x.after(i) {
		e := x.entries[i]
		if e == 0 || uint32(e>>32) == hash && *rows.id(position(e)) == id {
			return position(e)
		}
	}
}

// guess returns the position in the first entry with the given hash, or none. It reads no row, so in rare cases the
// position is that of another id.
func (x *index) guess(hash uint32) position {
	for i := x.home(hash); ; i = x.after(i) {
		if e := x.entries[i]; e == 0 || uint32(e>>32) == hash {
			return position(e)
		}
	}
}

// insert adds an id that the index does not have.
func (x *index) insert(id int64, at position) {
	if 4*(x.used+1) > 3*len(x.entries) {
		x.resize(x.used + 1)
	}
	x.place(uint64(hashOf(id))<<32 | uint64(at))
	x.used++
}

// resize makes the index half full at the given number of rows.
func (x *index) resize(rows int) {
	old := x.entries
	x.entries = make([]uint64, max(2*rows, 8))
	for _, e := range old {
		if e != 0 {
			x.place(e)
		}
	}
}

func (x *index) place(e uint64) {
	i := x.home(uint32(e >> 32))
	for x.entries[i] != 0 {
		i = x.after(i)
	}
	x.entries[i] = e
}

// remove deletes the entry of the row of id, which is at the given position. It moves later entries back, so that no
// search ends early at the gap.
func (x *index) remove(id int64, at position) {
	gap := x.home(hashOf(id))
	for position(x.entries[gap]) != at {
		gap = x.after(gap)
	}
	for i := x.after(gap); x.entries[i] != 0; i = x.after(i) {
		if x.distance(x.home(uint32(x.entries[i]>>32)), i) >= x.distance(gap, i) {
			x.entries[gap], gap = x.entries[i], i
		}
	}
	x.entries[gap] = 0
	x.used--
}

// distance returns the number of probes from one entry to another.
func (x *index) distance(from, to int) int {
	if to < from {
		to += len(x.entries)
	}
	return to - from
}
