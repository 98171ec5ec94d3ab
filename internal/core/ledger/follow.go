package ledger

import (
	"iter"
	"time"
)

// Follower applies a job's decisions in order, although they may arrive late, twice, out of order or not at all, and
// works out which ones to fetch. Shards, workers, model readers and the coordinator each have one. The zero value
// starts before the first decision. A Follower with a filled State continues after that state.
type Follower struct {
	State
	newest uint64        // highest decision number known to exist
	doubt  bool          // an unannounced decision may exist
	asked  uint64        // first decision of the last fetch; 0 before any fetch
	at     time.Duration // time of the last fetch
}

// NoteExists records that decision n exists.
func (f *Follower) NoteExists(n uint64) { f.newest = max(f.newest, n) }

// NoteMissing records that a decision may be missing, because an event occurred that no applied decision explains.
func (f *Follower) NoteMissing() { f.doubt = true }

// NoteCurrent records that the follower is up to date, and discards announcements of later decisions.
func (f *Follower) NoteCurrent() { f.newest = f.N }

// Behind reports whether decisions are known to exist that were not applied.
func (f *Follower) Behind() bool { return f.newest > f.N }

// Read applies the new decisions in a message's payload and yields each one right after applying it. If the payload is
// a whole record, Read jumps to that state and yields the shortest sequence of decisions that leads there. It ignores a
// payload that it cannot decode, so those decisions are fetched again.
func (f *Follower) Read(payload []byte) iter.Seq[*Decision] {
	return func(yield func(*Decision) bool) {
		missed, next, err := decodeDecisions(payload)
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

// contradicts reports whether a received record or decision would move the timeline backwards, which is never valid.
func (f *Follower) contradicts(missed *Record, next *Decision) bool {
	return missed != nil && missed.N > f.N && missed.Timeline < f.Timeline ||
		next != nil && next.N > f.N && next.Kind == Begin && next.Timeline <= f.Timeline
}

// Ask returns the number of the first decision to fetch, or 0 if none is missing or an earlier fetch may still be
// answered. It repeats a fetch only after the timeout patience, so that decisions arriving out of order do not each
// cause one.
func (f *Follower) Ask(now, patience time.Duration) uint64 {
	next := f.N + 1
	if !f.Behind() && !f.doubt || f.asked == next && now-f.at < patience {
		return 0
	}
	f.asked, f.at, f.doubt = next, now, false
	return next
}
