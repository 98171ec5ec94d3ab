package ledger

import (
	"iter"
	"time"
)

// Follower keeps up with the decisions of a job. It hears of them late, twice,
// out of order or not at all; it applies them by their numbers and says which to
// ask for. Shards, workers, readers of a model and the coordinator itself all
// follow with it. The zero value starts before the first decision; one that
// starts from a summed-up State goes on behind it.
type Follower struct {
	State
	newest uint64        // the highest number heard of
	doubt  bool          // there may be one that nobody told of
	asked  uint64        // where the last question began; 0: none was asked
	at     time.Duration // when it was asked
}

// NoteExists takes note that decision n exists.
func (f *Follower) NoteExists(n uint64) { f.newest = max(f.newest, n) }

// NoteMissing takes note that something happened which no applied decision explains.
func (f *Follower) NoteMissing() { f.doubt = true }

// NoteCurrent takes back what was heard of: there are no decisions but those applied.
func (f *Follower) NoteCurrent() { f.newest = f.N }

// Behind reports whether decisions are known to exist that were not applied.
func (f *Follower) Behind() bool { return f.newest > f.N }

// Read applies the decisions of a message that come next, and yields each right after. Of a
// process that missed some it makes the state that they amount to, and yields the fewest that
// lead there. What cannot be read is asked for again.
func (f *Follower) Read(tail []byte) iter.Seq[*Decision] {
	return func(yield func(*Decision) bool) {
		missed, next, err := news(tail)
		if err != nil {
			return
		}
		if f.contradicts(missed, next) {
			f.NoteMissing()
			return
		}
		goes := true
		if missed != nil {
			if f.NoteExists(missed.N); missed.N > f.N {
				f.catchUp(&missed.State, func(d *Decision) { goes = goes && yield(d) })
			}
		}
		if next != nil {
			if f.NoteExists(next.N); f.Apply(next) && goes {
				yield(next)
			}
		}
	}
}

// contradicts reports whether news cannot follow from the decisions so far: timelines never go back.
func (f *Follower) contradicts(missed *Record, next *Decision) bool {
	return missed != nil && missed.N > f.N && missed.Timeline < f.Timeline ||
		next != nil && next.N > f.N && next.Kind == Begin && next.Timeline <= f.Timeline
}

// Ask returns the number of the first decision to ask for at now, or 0 if none
// is missing or an answer may still come. The same question is repeated after
// patience, for otherwise every decision that comes out of order would ask for all
// the rest.
func (f *Follower) Ask(now, patience time.Duration) uint64 {
	next := f.N + 1
	if !f.Behind() && !f.doubt || f.asked == next && now-f.at < patience {
		return 0
	}
	f.asked, f.at, f.doubt = next, now, false
	return next
}
