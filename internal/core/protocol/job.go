package protocol

import (
	"fmt"
	"strconv"
)

// Compiler reads job records on behalf of a server, which treats them as opaque bytes. Package job/plan implements it.
type Compiler interface {
	// Decode returns the parts of a record that identify and place the job.
	Decode(record []byte) (*Job, error)
	// Compile returns the plan of the job, or the reason why this program cannot run it.
	Compile(record []byte) (*Plan, error)
	// CheckShards returns an error if the job cannot continue on the given number of shards.
	CheckShards(record []byte, shards int) error
	// Same reports whether two records describe the same job, even if different releases wrote them.
	Same(a, b []byte) bool
}

// Job is a job's encoded record, together with the fields that identify and place the job.
type Job struct {
	Name        string
	Submission  SubmissionID // never zero
	Derived     SubmissionID // hash of the record's content, equal for equal jobs
	Numerics    int          // numerics version of the program that submitted the job
	Initial     string       // digest of the initial parameters; empty if they follow from the seed
	Owners      []string     // server that each shard was submitted to
	Coordinator string       // server of the first coordinator
	Amended     bool         // the settings were changed after the job was submitted
	Amendments  int          // number of such changes, as far as the record has counted them
	Record      []byte       // the encoded record, which workers receive when they join
	Origin      []byte       // the encoded record before any amendment, by which checkpoints identify their job
}

// SubmissionID identifies one submission of a job. A job that is deleted and submitted again under
// its name gets another ID; amending, resuming and restoring a job keep it. Zero means unknown.
//
// IDs do not depend on the coordination store, whose revisions repeat after it was restored from a
// backup. A later submission has a greater ID, as far as the submitters' clocks agree.
type SubmissionID uint64

// DerivedIDBits is the size of an ID that is derived from a record, which is less than every ID with a time after 1978.
const DerivedIDBits = 59

// IsDerived reports whether the ID is a hash of a job that was stored without one, and so says nothing about its age.
func (id SubmissionID) IsDerived() bool { return id < 1<<DerivedIDBits }

// String returns the ID as 16 hexadecimal digits.
func (id SubmissionID) String() string { return fmt.Sprintf("%016x", uint64(id)) }

// MarshalText returns the ID in hexadecimal, as String does.
func (id SubmissionID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText parses an ID of up to 16 hexadecimal digits.
func (id *SubmissionID) UnmarshalText(text []byte) error {
	n, err := strconv.ParseUint(string(text), 16, 64)
	if err != nil {
		return fmt.Errorf("submission ID %.40q: want up to 16 hexadecimal digits", text)
	}
	*id = SubmissionID(n)
	return nil
}
