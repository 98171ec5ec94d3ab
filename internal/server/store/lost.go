package store

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"tributary/cluster/authority"
	"tributary/internal/core/protocol"
)

// LostKey returns the store key that marks a job as lost. A server writes it if it has the job on disk but the store
// lacks the job or has an outdated record. The key reserves the name, so that a restarted script does not submit a new
// job in its place.
func LostKey(job string) string { return "lost." + job }

// LostJob is the value of a [LostKey]. Earlier releases wrote an empty value.
type LostJob struct {
	Submission protocol.SubmissionID `json:"submission,omitempty"` // the submission on the server's disk
	// Reason says how the store differs from the server's disk, if the store is an old copy.
	Reason string `json:"reason,omitempty"`
}

// Encode returns the value for the store.
func (l LostJob) Encode() []byte {
	b, _ := json.Marshal(l) // no field can fail to encode
	return b
}

// DecodeLost decodes the value of a [LostKey]. It returns the zero value if that fails.
func DecodeLost(value []byte) (l LostJob) {
	if json.Unmarshal(value, &l) != nil {
		return LostJob{}
	}
	return l
}

// LostError reports that the store has lost a job or has an outdated copy of it, so that the job needs `tributary restore`.
type LostError struct {
	Job string
	LostJob
}

func (e *LostError) Error() string {
	if e.Reason == "" {
		return fmt.Sprintf("job %q was lost with the brokers' store: %s", e.Job, e.wayOut())
	}
	return fmt.Sprintf("job %q is halted: %s", e.Job, e.Explain())
}

// Explain returns a message that explains how the outdated store halted the job, and how to recover.
func (e *LostError) Explain() string {
	return fmt.Sprintf("the brokers' store is older than the servers' disks (%s); no checkpoint was deleted: %s", e.Reason, e.wayOut())
}

func (e *LostError) wayOut() string {
	return fmt.Sprintf("continue it with tributary restore %s, or give it up with tributary delete %[1]s --force", e.Job)
}

// HaltOutdated halts a job whose records in the store are older than a server's folder. It atomically replaces the
// records with a [LostKey], so that all servers stop the job and it can be restored like a job of a lost store.
//
// It fails with [authority.ErrConflict] if entry or decided has changed in the store. This also catches a stale read
// from a broker that has just been elected.
func HaltOutdated(ctx context.Context, a authority.Authority, entry authority.Entry, decided *Decided, why LostJob) error {
	name := strings.TrimPrefix(entry.Key, JobPrefix)
	ops, err := decided.Withdrawal(ctx, a, name)
	if err != nil {
		return err
	}
	if decided.Revision == 0 { // A batch cannot require a key to be absent, except by creating it.
		ops = append(ops, decided.Replacement(name, []byte(withheld)))
	}
	lost, err := Overwrite(ctx, a, LostKey(name), why.Encode())
	if err != nil {
		return err
	}
	_, err = a.Batch(ctx, append(ops, lost, authority.Op{Key: entry.Key, Expect: entry.Revision, Delete: true}))
	return err
}

// Overwrite returns the operation that sets a key, whether it exists now or not.
func Overwrite(ctx context.Context, a authority.Authority, key string, value []byte) (authority.Op, error) {
	e, err := a.Get(ctx, key)
	if errors.Is(err, authority.ErrNotFound) {
		err = nil
	}
	return authority.Op{Key: key, Value: value, Expect: e.Revision}, err
}

// offsetKey is the store key that holds the result of [TokenOffset] in decimal. It exists only in a store that was
// rolled back.
const offsetKey = "store.offset"

// TokenOffset returns the offset that is added to a store revision to make a fencing token. A store that was restored
// from a backup repeats revisions, but tokens must keep increasing.
func TokenOffset(ctx context.Context, a authority.Authority) (uint64, error) {
	offset, _, err := ReadOffset(ctx, a)
	return offset, err
}

// ReadOffset returns the [TokenOffset] and the revision at which it was stored, or two zeros if there is none.
func ReadOffset(ctx context.Context, a authority.Authority) (offset, revision uint64, err error) {
	e, err := a.Get(ctx, offsetKey)
	if errors.Is(err, authority.ErrNotFound) {
		return 0, 0, nil
	}
	if err == nil {
		offset, err = strconv.ParseUint(string(e.Value), 10, 63)
	}
	if err != nil {
		return 0, 0, fmt.Errorf("read %s: %w", offsetKey, err)
	}
	return offset, e.Revision, nil
}

// RaiseTokens makes all later fencing tokens greater than floor.
func RaiseTokens(ctx context.Context, a authority.Authority, floor uint64) error {
	for {
		offset, revision, err := ReadOffset(ctx, a)
		if err != nil || revision+offset >= floor {
			return err
		}
		// The first write finds out the store's current revision.
		revision, err = a.CAS(ctx, authority.Op{Key: offsetKey, Value: strconv.AppendUint(nil, offset, 10), Expect: revision})
		if err == nil && revision+offset < floor {
			_, err = a.CAS(ctx, authority.Op{Key: offsetKey, Value: strconv.AppendUint(nil, floor-revision, 10), Expect: revision})
		}
		if !errors.Is(err, authority.ErrConflict) {
			return err
		}
	}
}
