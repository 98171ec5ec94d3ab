package job

import (
	"crypto/sha256"
	"encoding/binary"
	"time"

	"tributary/internal/core/protocol"
)

// SubmissionID identifies one submission of a job.
type SubmissionID = protocol.SubmissionID

const randomBits = 21 // follow the time in milliseconds

// NewSubmissionID returns the ID for a job that is submitted now. It uses the low bits of random.
func NewSubmissionID(now time.Time, random uint64) SubmissionID {
	return SubmissionID(uint64(now.UnixMilli())<<randomBits | random&(1<<randomBits-1) | 1)
}

// SubmissionID returns the ID of the submission that r describes. It is never zero: a record without an ID has its
// [Record.DerivedID].
func (r *Record) SubmissionID() SubmissionID {
	if r.Submission != 0 {
		return r.Submission
	}
	return r.DerivedID()
}

// DerivedID returns a hash of the settings, data and placement with which the job began. Up to release 0.1.0 a job
// stored no ID, and this hash of its stored record is its ID. So a change of how such a record is encoded would detach
// the job from its data.
func (r *Record) DerivedID() SubmissionID {
	origin := *r
	if r.Began != nil {
		origin.Spec, origin.Began = r.Began, nil
	}
	text, _ := origin.canonical() // a record that cannot be encoded cannot be submitted either
	sum := sha256.Sum256(text)
	return SubmissionID(binary.BigEndian.Uint64(sum[:])>>(64-protocol.DerivedIDBits) | 1)
}
