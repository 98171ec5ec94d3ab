package job

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strconv"
	"time"
)

// SubmissionID identifies one submission of a job. A job that is deleted and submitted again under
// its name gets another ID; amending, resuming and restoring a job keep it. Zero means unknown.
//
// IDs do not depend on the coordination store, whose revisions repeat after it was restored from a
// backup. A later submission has a greater ID, as far as the submitters' clocks agree.
type SubmissionID uint64

const (
	randomBits  = 21 // follow the time in milliseconds
	derivedBits = 59 // of an ID that is derived from a record: it is less than every ID with a time after 1978
)

// NewSubmissionID returns the ID for a job that is submitted now. It uses the low bits of random.
func NewSubmissionID(now time.Time, random uint64) SubmissionID {
	return SubmissionID(uint64(now.UnixMilli())<<randomBits | random&(1<<randomBits-1) | 1)
}

// String returns the ID as 16 hexadecimal digits.
func (id SubmissionID) String() string { return fmt.Sprintf("%016x", uint64(id)) }

// MarshalText implements [encoding.TextMarshaler].
func (id SubmissionID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (id *SubmissionID) UnmarshalText(text []byte) error {
	n, err := strconv.ParseUint(string(text), 16, 64)
	if err != nil {
		return fmt.Errorf("submission ID %.40q: want up to 16 hexadecimal digits", text)
	}
	*id = SubmissionID(n)
	return nil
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
	text, _ := origin.said() // a record that cannot be encoded cannot be submitted either
	sum := sha256.Sum256(text)
	return SubmissionID(binary.BigEndian.Uint64(sum[:])>>(64-derivedBits) | 1)
}
