package client

import "slices"

// flight holds the contributions in flight. A worker may have thousands, so what each message needs takes no pass over
// all of them.
type flight struct {
	all        []*contribution // in the order of their pushes
	byRank     map[int][]*contribution
	sentBefore int  // no earlier one of all has an unsent chunk
	hasEnded   bool // one of all may be applied or late
}

func (f *flight) add(c *contribution) {
	if f.byRank == nil {
		f.byRank = map[int][]*contribution{}
	}
	f.all = append(f.all, c)
	f.byRank[c.Rank] = append(f.byRank[c.Rank], c)
}

// of returns the contributions of a rank, in the order of their pushes.
func (f *flight) of(rank int) []*contribution { return f.byRank[rank] }

// find returns the first contribution of a rank to a step, or nil.
func (f *flight) find(rank int, step uint64) *contribution {
	for _, c := range f.of(rank) {
		if c.Step == step {
			return c
		}
	}
	return nil
}

func (f *flight) has(c *contribution) bool { return slices.Contains(f.of(c.Rank), c) }

// remove calls which for each contribution, in order, and removes those that it selects.
func (f *flight) remove(which func(*contribution) bool) {
	f.all = slices.DeleteFunc(f.all, func(c *contribution) bool {
		if !which(c) {
			return false
		}
		f.byRank[c.Rank] = slices.DeleteFunc(f.byRank[c.Rank], func(x *contribution) bool { return x == c })
		f.sentBefore = max(0, f.sentBefore-1)
		return true
	})
}

// unsent returns the contributions from the first one on that has an unsent chunk.
func (f *flight) unsent() []*contribution {
	for f.sentBefore < len(f.all) && !f.all[f.sentBefore].hasUnsent() {
		f.sentBefore++
	}
	return f.all[f.sentBefore:]
}

// noteUnsent records that a chunk has to be sent again.
func (f *flight) noteUnsent() { f.sentBefore = 0 }

// markLate records that c's step has committed without it.
func (f *flight) markLate(c *contribution) { c.late, f.hasEnded = true, true }
