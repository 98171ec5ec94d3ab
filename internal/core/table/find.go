package table

import "math"

const (
	// batchLen is the number of ids whose rows a read finds together.
	batchLen = 256
	// lineLen is the number of values in a cache line.
	lineLen = 16
	// fetchLen limits the values of a row that fetch loads. The processor prefetches the rest of a longer row.
	fetchLen = 4 * lineLen
)

// findAll stores the position of each id, or none, in positions. It also loads the first n values of each row into the
// processor's cache.
//
// In a large table, every access to the index and to a row misses the cache. The loops that make those accesses have no
// branch that depends on what they load, so the processor overlaps the misses of many ids. What they load is added to
// b.fetched only so that the compiler keeps the loads.
func (b *Bucket) findAll(ids []int64, positions []position, n int) {
	x, rows, fetched := &b.index, &b.rows, uint64(0)
	if positions = positions[:len(ids)]; x.used == 0 {
		clear(positions)
		return
	}
	for _, id := range ids {
		fetched += x.entries[x.home(hashOf(id))]
	}
	for i, id := range ids {
		positions[i] = x.guess(hashOf(id))
	}
	for _, at := range positions {
		fetched += rows.fetch(max(at, 1), n)
	}
	for i, at := range positions {
		if at != none && *rows.id(at) != ids[i] {
			positions[i] = x.find(ids[i], rows)
		}
	}
	b.fetched = fetched
}

// fetch loads a row's id, its age and its first n values into the processor's cache. The result is meaningless.
func (p *pages) fetch(at position, n int) uint64 {
	page, i := p.locate(at)
	sum := uint64(page.ids[i])
	if p.expires {
		sum += page.ages[i].last
	}
	for j, end := i*p.width, i*p.width+min(n, fetchLen); j < end; j += lineLen {
		sum += uint64(math.Float32bits(page.values[j]))
	}
	return sum
}
