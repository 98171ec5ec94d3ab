package wire

import "fmt"

// Code is an error number that is sent in replies; zero is success. Code implements error, so that errors.Is(err,
// wire.ErrStaleEpoch) works on the receiving side.
type Code uint8

// These are the error codes. Never renumber them. [Code.Retry] reports which are temporary.
const (
	OK               Code = iota
	ErrStaleEpoch         // the shard has a newer owner
	ErrStaleView          // a newer rank assignment gives the rank to another worker
	ErrStaleInc           // a newer incarnation of the worker exists
	ErrStaleTimeline      // the job was rolled back, restored or forked
	ErrNotOwner           // this node does not own the shard
	ErrNotInView          // the worker holds no such rank
	ErrNameInUse          // a live process already has this worker name
	ErrForbidden          // not allowed for this sender
	ErrUnknownJob         // no such job here
	ErrBadShape           // wrong chunk, count, rank, role or phase
	ErrTooLarge           // exceeds a stated limit
	ErrNotFinite          // NaN, Inf, or above the job's limit
	ErrBusy               // try again after RetryMillis
	ErrLate               // the step has committed without this contribution
	ErrGone               // that version is no longer held; Lo and Hi give the range that is
	ErrReadOnly           // the job has ended or is halted
	ErrRoundClosed        // the round no longer takes contributions
	ErrBadCRC             // the payload was damaged in transit
	ErrBadEncoding        // unknown or undecodable encoding
	ErrBadMessage         // not a message of this protocol
	ErrAhead              // the receiver lacks a decision that the sender refers to
	ErrHalted             // the job stopped because of an error; Text says which
	ErrDuplicate          // already part of the model, and acknowledged once more
	ErrScripted           // the job's server is a script, which sites join with Attend
	numCodes
)

var codeText = [numCodes]string{
	"ok", "stale term", "stale rank assignment", "stale worker process", "stale timeline", "not owner", "rank not assigned",
	"name in use", "forbidden", "unknown job", "bad shape", "too large", "not finite", "busy", "late", "gone",
	"read only", "round closed", "bad checksum", "bad encoding", "bad message", "receiver is behind", "job halted", "duplicate",
	"served by a script",
}

// Error returns the code's short description.
func (c Code) Error() string {
	if c < numCodes {
		return codeText[c]
	}
	return fmt.Sprintf("error code %d", uint8(c))
}

// Retry reports whether c is a temporary error, so that resending the same message may succeed.
func (c Code) Retry() bool {
	return c == ErrBusy || c == ErrBadCRC || c == ErrAhead
}
