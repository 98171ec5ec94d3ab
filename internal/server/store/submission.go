package store

import (
	"cmp"

	"tributary/internal/core/protocol"
)

// Submission is a copy of a job's record, from the store or from a server's folder, with the numbers that distinguish
// it from other submissions of the same name.
type Submission struct {
	Record   *protocol.Job
	Revision uint64 // at which the store had the record; 0: unknown
	Decision uint64 // number of the latest decision that is known with this copy
}

// Compare returns 0 for two copies of one submission, and otherwise orders them by when they were submitted.
func (s Submission) Compare(o Submission) int {
	if !s.Record.Submission.IsDerived() && !o.Record.Submission.IsDerived() {
		return cmp.Compare(s.Record.Submission, o.Record.Submission)
	}
	// The decisions of a restored job are numbered from a fencing token, which orders it even where revisions repeat.
	order := cmp.Compare(max(s.Revision, s.Decision), max(o.Revision, o.Decision))
	earlier, later := s, o
	if order > 0 {
		earlier, later = o, s
	}
	// Earlier releases stored no ID, and drop the ID when they amend a record.
	if !later.Record.Submission.IsDerived() || earlier.Record.Derived != later.Record.Derived {
		return cmp.Or(order, cmp.Compare(s.Record.Submission, o.Record.Submission))
	}
	// The jobs are equal. Within one submission the revision changes only when the job is amended or restored.
	if earlier.Revision == 0 || later.Revision == 0 || earlier.Revision == later.Revision || later.Record.Amended || later.restored() {
		return 0
	}
	return order
}

// restored reports whether the job was restored with `tributary restore`, which shows in its very large decision numbers.
func (s Submission) restored() bool {
	const timeAsRevision = 1e12 // revisions begin at the time in milliseconds
	return s.Decision >= timeAsRevision
}
