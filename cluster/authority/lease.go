package authority

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// leaser is the store interface that leases need. It stores a nonce with each value, so that the holder can recognize
// its own key after a lost reply. The value is not enough, because two processes of one name may write the same value.
type leaser interface {
	casNonce(ctx context.Context, op Op, nonce string) (uint64, error)
	readNonce(ctx context.Context, key string) (Entry, string, error)
	// bound returns a context with the store's default timeout if ctx has no deadline.
	bound(ctx context.Context) (context.Context, context.CancelFunc)
}

type lease struct {
	store leaser
	key   string
	ttl   time.Duration
	nonce string
	rev   atomic.Uint64

	// Used by SetValue, Renew and Release only, which do not overlap.
	value []byte
	since time.Time // wall clock before the last successful change
	done  bool      // released or lost
}

// now returns the wall-clock time without a monotonic reading, because the monotonic clock stops while the machine is
// suspended.
func now() time.Time { return time.Now().Round(0) }

// newLease acquires a lease on key. It retries the compare-and-set only if the reply was lost and a read shows that the
// key was not created.
func newLease(ctx context.Context, s leaser, key string, value []byte, ttl time.Duration) (Lease, error) {
	if ttl < MinTTL {
		return nil, fmt.Errorf("lease %q: %w: time to live %v is under %v", key, ErrBadOp, ttl, MinTTL)
	}
	ctx, cancel := s.bound(ctx)
	defer cancel()
	l := &lease{store: s, key: key, value: bytes.Clone(value), ttl: ttl, nonce: rand.Text(), since: now()}
	for {
		rev, err := s.casNonce(ctx, Op{Key: key, Value: l.value, TTL: ttl}, l.nonce)
		if err == nil {
			l.rev.Store(rev)
			return l, nil
		}
		// A conflict may be with our own write, repeated after a lost answer.
		if !errors.Is(err, ErrAmbiguous) && !errors.Is(err, ErrConflict) {
			return nil, fmt.Errorf("lease %q: %w", key, err)
		}
		e, nonce, rerr := s.readNonce(ctx, key)
		switch {
		case rerr == nil && nonce == l.nonce:
			l.rev.Store(e.Revision)
			return l, nil
		case rerr == nil:
			return nil, fmt.Errorf("lease %q: %w", key, ErrConflict)
		case errors.Is(rerr, ErrNotFound) && errors.Is(err, ErrAmbiguous) && ctx.Err() == nil:
			continue
		}
		return nil, fmt.Errorf("lease %q: %w", key, err)
	}
}

// Revision returns the revision of the lease's key after its last known write.
func (l *lease) Revision() uint64 { return l.rev.Load() }

// SetValue implements [MutableLease].
func (l *lease) SetValue(value []byte) { l.value = bytes.Clone(value) }

// Renew rewrites the lease's key to restart its time to live. It returns [ErrLeaseLost] if the lease has been lost or
// released.
func (l *lease) Renew(ctx context.Context) error {
	ctx, cancel := l.store.bound(ctx)
	defer cancel()
	start := now()
	for {
		if l.done {
			return fmt.Errorf("renew %q: %w", l.key, ErrLeaseLost)
		}
		old := l.rev.Load()
		rev, err := l.store.casNonce(ctx, Op{Key: l.key, Value: l.value, Expect: old, TTL: l.ttl}, l.nonce)
		again := false
		if err == nil {
			l.rev.Store(rev)
		} else {
			again, err = l.settle(ctx, err)
		}
		if err == nil && !again {
			err = l.confirm(ctx, start)
		}
		if err != nil {
			return fmt.Errorf("renew %q: %w", l.key, err)
		}
		if !again {
			return nil
		}
	}
}

// confirm completes a renewal that began at start. If the time to live had already passed, it reads the key back and
// returns ErrLeaseLost if the key is gone: a store may already have decided to expire the key (a NATS server does so
// without a compare-and-set) and remove the renewed key a moment later.
func (l *lease) confirm(ctx context.Context, start time.Time) error {
	if now().Sub(l.since) >= l.ttl {
		_, nonce, err := l.store.readNonce(ctx, l.key)
		if errors.Is(err, ErrNotFound) || err == nil && nonce != l.nonce {
			l.done = true
			return ErrLeaseLost
		}
		if err != nil {
			return err
		}
	}
	l.since = start
	return nil
}

// settle reads the key to determine the outcome of a renewal that failed with err. It reports whether to retry. If
// again is false and the error is nil, the renewal was applied after all.
func (l *lease) settle(ctx context.Context, err error) (again bool, _ error) {
	if !errors.Is(err, ErrAmbiguous) && !errors.Is(err, ErrConflict) {
		return false, err
	}
	e, nonce, rerr := l.store.readNonce(ctx, l.key)
	switch {
	case rerr == nil && nonce == l.nonce && e.Revision != l.rev.Load():
		l.rev.Store(e.Revision)
		return !bytes.Equal(e.Value, l.value), nil // The write may be that of an earlier renewal, with the earlier value.
	case rerr == nil && nonce == l.nonce:
		if ctx.Err() != nil {
			return false, err
		}
		return true, nil
	case rerr == nil || errors.Is(rerr, ErrNotFound):
		l.done = true
		return false, ErrLeaseLost
	}
	return false, err // the outcome is unknown; the next call checks again
}

// Release deletes the lease's key. It returns [ErrLeaseLost] if it finds that another holder has taken the key.
func (l *lease) Release(ctx context.Context) error {
	ctx, cancel := l.store.bound(ctx)
	defer cancel()
	for !l.done {
		_, err := l.store.casNonce(ctx, Op{Key: l.key, Expect: l.rev.Load(), Delete: true}, "")
		if err == nil {
			l.done = true
			break
		}
		if !errors.Is(err, ErrAmbiguous) && !errors.Is(err, ErrConflict) {
			return fmt.Errorf("release %q: %w", l.key, err)
		}
		e, nonce, rerr := l.store.readNonce(ctx, l.key)
		switch {
		case errors.Is(rerr, ErrNotFound):
			l.done = true
		case rerr != nil || ctx.Err() != nil:
			return fmt.Errorf("release %q: %w", l.key, err)
		case nonce != l.nonce:
			l.done = true
			return fmt.Errorf("release %q: %w", l.key, ErrLeaseLost)
		default: // ours, at a revision whose answer was lost
			l.rev.Store(e.Revision)
		}
	}
	return nil
}
