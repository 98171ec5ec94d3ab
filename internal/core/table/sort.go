package table

import "math/bits"

// Keyed is an id with the index of what belongs to it, such as its gradient.
type Keyed struct {
	ID    int64
	Index uint32
}

// Sort sorts x by id, and keeps the order of equal ids. It overwrites spare, which must be at least as long as x.
//
// It is a radix sort that starts at the highest bit in which the ids differ. Hashed ids and consecutive ids both need
// few passes, and it is several times as fast as a sort by comparisons, whose branches the processor cannot predict.
func Sort(x, spare []Keyed) {
	const fewest, mostBits = 24, 10
	if len(x) < fewest {
		insertionSort(x)
		return
	}
	least, greatest := x[0].ID, x[0].ID
	for _, e := range x {
		least, greatest = min(least, e.ID), max(greatest, e.ID)
	}
	binBits := min(mostBits, bits.Len(uint(len(x))))
	shift := max(0, bits.Len64(uint64(greatest-least))-binBits)
	var all [1<<mostBits + 1]uint32
	next := all[:1<<binBits+1] // by bin: where its next element goes
	for _, e := range x {
		next[uint64(e.ID-least)>>shift+1]++
	}
	for bin := 1; bin < len(next); bin++ {
		next[bin] += next[bin-1]
	}
	copy(spare, x)
	for _, e := range spare[:len(x)] {
		at := &next[uint64(e.ID-least)>>shift]
		x[*at] = e
		*at++
	}
	if shift == 0 {
		return
	}
	start := uint32(0)
	for _, end := range next {
		if end-start >= fewest {
			Sort(x[start:end], spare)
		}
		start = end
	}
	insertionSort(x) // Only the small bins are left to sort.
}

func insertionSort(x []Keyed) {
	for i := 1; i < len(x); i++ {
		e, j := x[i], i
		for ; j > 0 && x[j-1].ID > e.ID; j-- {
			x[j] = x[j-1]
		}
		x[j] = e
	}
}
