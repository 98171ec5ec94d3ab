// Package authority is the cluster's coordination store: a key-value store with compare-and-set that holds node leases,
// shard records, job records and the coordinators' decisions.
//
// It holds small records that can be rebuilt, never model weights. A change takes effect only when its compare-and-set
// succeeds; reading a value grants no right to act (docs/internals/architecture.md, C4 and C7).
//
// Revisions are ordered globally across all keys: every change gets a higher revision than all earlier changes. A key
// that is deleted and created again therefore never repeats a revision, and the revision at which a lease was acquired
// can serve as a fencing token (an epoch).
//
// Two implementations share one conformance suite (authoritytest): [Memory], for tests and simulation, and [JetStream],
// a NATS KV bucket.
package authority

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

var (
	// ErrNotFound means that the key does not exist, was deleted or has expired. A retry is safe.
	ErrNotFound = errors.New("key not found")
	// ErrConflict means that the key's revision is not the expected one, and nothing was changed. The caller should
	// read the key again; repeating the same call cannot succeed.
	ErrConflict = errors.New("conflict: the key has another revision")
	// ErrAmbiguous means that the reply was lost, so the change may have been applied or may still be applied. The
	// caller should read the key and compare its owner and nonce. A retry with the same Expect is harmless, but it may
	// get ErrConflict because of the caller's own first attempt.
	ErrAmbiguous = errors.New("ambiguous: no answer, the change may have happened")
	// ErrUnavailable means that the store could not be reached, and nothing was changed. A retry is safe.
	// Implementations retry by themselves until the context ends or their time limit passes.
	ErrUnavailable = errors.New("the coordination store does not answer")
	// ErrFull accompanies ErrUnavailable when the store is out of space. A retry is safe.
	ErrFull = errors.New("the coordination store is full")
	// ErrStoreLost means that the store came back empty or is not the one that was opened. Nothing was changed, and a
	// retry does not help. The records must be rebuilt, with epochs above those found in checkpoints.
	ErrStoreLost = errors.New("the coordination store was lost")
	// ErrLeaseLost means that the lease expired, was released or was overwritten. The holder must stop the work that
	// the lease guards and acquire a new lease.
	ErrLeaseLost = errors.New("lease lost")
	// ErrBadKey means that a key is not a sequence of dot-separated tokens; see [CheckKey].
	ErrBadKey = errors.New("bad key")
	// ErrBadOp means that an operation can never succeed, for example a TTL under a second or a batch that contains a
	// key twice. Nothing was changed.
	ErrBadOp = errors.New("bad operation")
)

const (
	// MinTTL is the shortest time to live.
	MinTTL = time.Second
	// MaxBatch is the largest number of operations in a batch.
	MaxBatch = 1000
	// MaxKey is the longest key in bytes.
	MaxKey = 255
)

// Entry is one revision of a key. The receiver owns Value.
type Entry struct {
	Key      string
	Value    []byte
	Revision uint64
	Deleted  bool // deleted or expired; Value is nil
}

// Marker reports whether e is the keyless entry that a watch delivers after all entries that existed when it started.
func (e Entry) Marker() bool { return e.Key == "" }

// Op is one compare-and-set.
type Op struct {
	Key    string
	Value  []byte // the store neither retains nor modifies it
	Expect uint64 // last revision of the key; 0: it must not exist
	Delete bool   // delete the key; Expect is its revision, Value and TTL are empty
	// TTL is the time after which the key is deleted unless it is changed again; 0 means never. It must be at least
	// MinTTL. Stores round it up to whole seconds and may keep the key about a second longer, but never shorter.
	TTL time.Duration
}

// Limited is an [Authority] that takes values of at most MaxValue bytes.
type Limited interface{ MaxValue() int }

// Authority is the interface of the coordination store. All methods are safe for concurrent use and return at the
// latest when ctx ends.
type Authority interface {
	// Get returns the newest revision of key, or ErrNotFound. A retry is safe.
	Get(ctx context.Context, key string) (Entry, error)

	// CAS makes one change and returns its revision. It fails with
	// ErrConflict, ErrAmbiguous (the only case in which the change may have
	// happened), ErrUnavailable, ErrStoreLost, ErrBadKey or ErrBadOp.
	CAS(ctx context.Context, op Op) (rev uint64, err error)

	// Batch makes all the changes or none, with the errors of CAS. Keys must
	// differ. The changes get consecutive revisions in the order of ops; the
	// last one is returned. An empty batch is ErrBadOp.
	Batch(ctx context.Context, ops []Op) (rev uint64, err error)

	// List returns the entries whose key begins with prefix, sorted by key; ""
	// lists all. Each was current at some moment during the call; it is not a
	// snapshot across keys. A retry is safe.
	List(ctx context.Context, prefix string) ([]Entry, error)

	// Watch delivers the existing entries whose key begins with prefix in revision order, then one Marker, then each
	// later change in revision order. Deleted entries are delivered only as changes.
	//
	// The last revision of every key is always delivered, so a key that is written once is never missed. If a key is
	// overwritten faster than the receiver or the connection can follow, older revisions may be skipped. The watch
	// recovers from lost connections transparently, without a second Marker. A deletion that is discovered during
	// recovery carries the highest revision seen.
	//
	// The channel is closed when ctx ends. It is closed earlier only if the store is permanently lost, which the
	// receiver must treat as an error.
	Watch(ctx context.Context, prefix string) (<-chan Entry, error)

	// Lease creates key with a time to live. It fails with ErrConflict while any process holds the key, including an
	// earlier process of the same name. After ErrAmbiguous the lease may exist without the caller knowing; it then
	// expires.
	Lease(ctx context.Context, key string, value []byte, ttl time.Duration) (Lease, error)
}

// Lease is a key that exists as long as it is renewed. Calls of Renew and Release must not overlap; Revision may be
// called at any time.
//
// The holder must track the expiry itself, counting from before its last successful call of Renew. The existence of the
// key does not prove that the lease is still valid (C7, C17).
type Lease interface {
	// Renew restarts the time to live. ErrLeaseLost is final. After ErrAmbiguous or ErrUnavailable a retry is safe and
	// determines the outcome, so a lost reply does not lose the lease.
	Renew(ctx context.Context) error
	// Release deletes the key if it still belongs to this lease. An expired lease counts as released; ErrLeaseLost
	// means that another holder has the key. A retry is safe.
	Release(ctx context.Context) error
	// Revision returns the newest revision of the key that the holder knows. Right after the lease was acquired, this
	// revision can serve as a fencing token.
	Revision() uint64
}

// MutableLease is a [Lease] whose value can change while its key continues to exist. The leases of [Memory] and
// [JetStream] are mutable.
type MutableLease interface {
	Lease
	// SetValue sets the value that the key has after the next successful Renew. It must not overlap Renew or Release.
	SetValue(value []byte)
}

// CheckKey returns ErrBadKey unless key is dotted tokens: 1 to MaxKey bytes of
// letters, digits, '-', '_', '=' and '/', with single dots between them.
func CheckKey(key string) error {
	if len(key) == 0 || len(key) > MaxKey {
		return fmt.Errorf("%w %q: it has %d bytes, not 1 to %d", ErrBadKey, key, len(key), MaxKey)
	}
	for token := range strings.SplitSeq(key, ".") {
		if token == "" {
			return fmt.Errorf("%w %q: empty token", ErrBadKey, key)
		}
		if i := strings.IndexFunc(token, notInKey); i >= 0 {
			return fmt.Errorf("%w %q: %q is not a letter, a digit or one of -_=/", ErrBadKey, key, token[i])
		}
	}
	return nil
}

func notInKey(r rune) bool {
	return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("-_=/", r))
}

// checkPrefix returns an error unless prefix is empty or can be the beginning of a valid key.
func checkPrefix(prefix string) error {
	if prefix == "" {
		return nil
	}
	if err := CheckKey(strings.TrimSuffix(prefix, ".")); err != nil {
		return fmt.Errorf("prefix: %w", err)
	}
	return nil
}

func (op Op) check() error {
	if err := CheckKey(op.Key); err != nil {
		return err
	}
	switch {
	case op.Delete && op.Expect == 0:
		return fmt.Errorf("%w: delete %q without the revision to delete", ErrBadOp, op.Key)
	case op.Delete && (len(op.Value) > 0 || op.TTL != 0):
		return fmt.Errorf("%w: delete %q with a value or a time to live", ErrBadOp, op.Key)
	case op.TTL != 0 && op.TTL < MinTTL:
		return fmt.Errorf("%w: time to live %v of %q is under %v", ErrBadOp, op.TTL, op.Key, MinTTL)
	}
	return nil
}

func checkBatch(ops []Op) error {
	if len(ops) == 0 || len(ops) > MaxBatch {
		return fmt.Errorf("%w: a batch of %d, not 1 to %d", ErrBadOp, len(ops), MaxBatch)
	}
	seen := make(map[string]bool, len(ops))
	for _, op := range ops {
		if err := op.check(); err != nil {
			return err
		}
		if seen[op.Key] {
			return fmt.Errorf("%w: %q twice in one batch", ErrBadOp, op.Key)
		}
		seen[op.Key] = true
	}
	return nil
}

// roundTTL rounds d up to whole seconds, the resolution of JetStream, so that a key never expires earlier than its
// holder expects.
func roundTTL(d time.Duration) time.Duration {
	return (d + time.Second - 1) / time.Second * time.Second
}
