package authority

import "fmt"

// FirstRevision returns the revision at which the store was created. A store that replaces a lost one begins
// above all revisions of the lost one, whereas a backup of a store has the same first revision as the store.
func (j *JetStream) FirstRevision() uint64 { return j.stream.CachedInfo().Config.FirstSeq }

// checkWritten detects a store that was restored from a backup: a write got a revision that had already been seen
// before the write began. Unlike a read, a write proves this for a replicated store too. In that case the watches end,
// and later calls fail with [ErrStoreLost].
func (j *JetStream) checkWritten(revision, seenBefore uint64) {
	if revision > seenBefore {
		return
	}
	err := fmt.Errorf("%w: bucket %q is at revision %d and was at %d; was an old copy restored?", ErrStoreLost, j.o.Bucket, revision, seenBefore)
	j.wentBack.Store(&err)
	j.mu.Lock()
	defer j.mu.Unlock()
	j.end()
}
