package table

// ageList links a bucket's rows in the order of their last push. Only tables whose rows expire have one. Reads and
// updates never consult it: it serves to count the expired rows and to free them.
type ageList struct {
	oldest, newest position
	firstLive      position // the oldest row that has not been counted as expired
	expired        int      // the number of rows before firstLive
}

// enlist appends a row to the list. last is the version that its last push produced.
func (b *Bucket) enlist(at position, last uint64) {
	a := &b.ages
	*b.rows.age(at) = age{last: last, older: a.newest}
	if a.newest == none {
		a.oldest = at
	} else {
		b.rows.age(a.newest).newer = at
	}
	if a.newest = at; a.firstLive == none {
		a.firstLive = at
	}
}

// delist removes a row from the list.
func (b *Bucket) delist(at position) {
	a, l := &b.ages, *b.rows.age(at)
	if b.table.expired(l.last, b.version) {
		a.expired--
	} else if a.firstLive == at {
		a.firstLive = l.newer
	}
	if l.older == none {
		a.oldest = l.newer
	} else {
		b.rows.age(l.older).newer = l.newer
	}
	if l.newer == none {
		a.newest = l.older
	} else {
		b.rows.age(l.newer).older = l.older
	}
}

// expire counts the rows that have expired at the newest version, and frees those that no readable version has.
func (b *Bucket) expire() {
	a := &b.ages
	for a.firstLive != none && b.table.expired(b.rows.last(a.firstLive), b.version) {
		a.firstLive = b.rows.age(a.firstLive).newer
		a.expired++
	}
	for a.oldest != none && b.table.expired(b.rows.last(a.oldest), b.Oldest()) {
		at := a.oldest
		b.delist(at)
		b.index.remove(*b.rows.id(at), at)
		b.rows.release(at)
	}
}
