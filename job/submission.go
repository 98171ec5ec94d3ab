package job

import (
	"crypto/sha256"
	"encoding/binary"
	"time"

	"tributary/protocol"
)

// SubmissionID identifies one submission of a job.
type SubmissionID = protocol.SubmissionID

const (
	randomBits  = 21 // follow the time in milliseconds
	derivedBits = 59 // of an ID that is derived from a record: it is less than every ID with a time after 1978
)

// NewSubmissionID returns the ID for a job that is submitted now. It uses the low bits of random.
func NewSubmissionID(now time.Time, random uint64) SubmissionID {
	return SubmissionID(uint64(now.UnixMilli())<<randomBits | random&(1<<randomBits-1) | 1)
}

// SubmissionID returns the ID of the submission that r describes. It is never zero.
//
// Earlier releases stored no ID. For their records it is a hash of the settings, data and placement
// with which the job began, so two such submissions share an ID only if they are the same job.
func (r *Record) SubmissionID() SubmissionID {
	if r.Submission != 0 {
		return r.Submission
	}
	origin := *r
	if r.Began != nil {
		origin.Spec, origin.Began = r.Began, nil
	}
	text, _ := origin.canonical() // a record that cannot be encoded cannot be submitted either
	sum := sha256.Sum256(text)
	return SubmissionID(binary.BigEndian.Uint64(sum[:])>>(64-derivedBits) | 1)
}
