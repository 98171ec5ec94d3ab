package authority

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	// attemptLimit is the timeout of one request. A call retries requests until its own time limit.
	attemptLimit = 2 * time.Second
	// retryWait is the pause between two attempts. It is short enough to notice a returning broker promptly, and long
	// enough to make retries cheap.
	retryWait = 25 * time.Millisecond
)

var (
	errClosed       = errors.New("the coordination store was closed")
	errDisconnected = errors.New("no connection to the broker")
)

// JetStreamOptions configures the bucket that OpenJetStream opens. The zero value selects the defaults.
type JetStreamOptions struct {
	// Bucket is letters, digits, '-' and '_'; default "tributary".
	Bucket string
	// Replicas, 1 to 5, is how many servers hold the bucket; default: all,
	// at most 3, or 5 in a run of five or more machines. Only used when the bucket is created.
	Replicas int
	// Limit bounds calls whose context has no deadline; default 5 s, in a cluster 20 s.
	Limit time.Duration

	markerTTL time.Duration // how long a deletion marker is kept; default 1 h
}

func (o JetStreamOptions) withDefaults() JetStreamOptions {
	if o.Bucket == "" {
		o.Bucket = "tributary"
	}
	if o.markerTTL == 0 {
		o.markerTTL = time.Hour
	}
	return o
}

func (o JetStreamOptions) validate() error {
	var errs []error
	if strings.Trim(o.Bucket, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_") != "" {
		errs = append(errs, fmt.Errorf("bucket %q is not letters, digits, '-' and '_'", o.Bucket))
	}
	if o.Replicas < 0 || o.Replicas > 5 {
		errs = append(errs, fmt.Errorf("%d replicas, not 1 to 5", o.Replicas))
	}
	if o.Limit < 0 {
		errs = append(errs, fmt.Errorf("limit %v is negative", o.Limit))
	}
	return errors.Join(errs...)
}

// JetStream is an Authority backed by a KV bucket of a NATS server with JetStream, version 2.12 or later. A key is a
// subject of the bucket's stream, its revision is the stream's sequence number, and its time to live is the message's
// TTL.
//
// All subjects begin with a random ID that is chosen when the bucket is created and hidden from callers. A store that
// was lost and recreated has another ID, so writes meant for the old store cannot reach it. Its first revision is the
// time in milliseconds, so it repeats no revision of the lost store.
//
// Reads go to the stream's leader, never to a follower. An acknowledged write survives a kill of the server. It also
// survives a crash of the machine if the server syncs every write (`jetstream { sync_interval: always }`), as this
// module's broker does.
type JetStream struct {
	o      JetStreamOptions
	nc     *nats.Conn
	js     jetstream.JetStream
	stream jetstream.Stream
	root   string // prefix of every key's subject; ends with a dot

	clustered bool // the NATS server belongs to a cluster

	seen    atomic.Uint64 // highest revision received from the store
	checked atomic.Uint64 // the connection's reconnect count when the store was last verified

	wentBack atomic.Pointer[error] // set by [JetStream.checkWritten]

	life    context.Context // canceled by Close; a context rather than a channel, so that other contexts can end with it
	end     context.CancelFunc
	mu      sync.Mutex // held to call end, and to add goroutines to watches
	watches sync.WaitGroup
}

// OpenJetStream opens the bucket, creating it if it does not exist. It fails if the server has no JetStream or is too
// old, or if another application created the bucket. It fails with ErrUnavailable if the server does not respond before
// ctx ends or o.Limit passes.
//
// The caller keeps ownership of the connection. To survive a restart of the server, the connection must reconnect
// without limit; while it is down, calls wait up to their time limit. A connection without a reconnect buffer
// (nats.ReconnectBufSize(-1)) is preferable, because nats.go sends buffered requests even after their callers have
// given up.
func OpenJetStream(ctx context.Context, nc *nats.Conn, o JetStreamOptions) (*JetStream, error) {
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return nil, fmt.Errorf("coordination store: %w", err)
	}
	js, err := jetstream.New(nc)
	if err != nil {
		return nil, fmt.Errorf("coordination store: %w", err)
	}
	j := &JetStream{o: o, nc: nc, js: js, clustered: nc.ConnectedClusterName() != ""}
	j.life, j.end = context.WithCancel(context.Background())
	patience := attemptLimit
	if j.clustered {
		patience = firstLookup
	}
	refused := refusals{clustered: j.clustered}
	err = j.retry(ctx, func(ctx context.Context) error {
		ctx, cancel := j.attempt(ctx)
		defer cancel()
		reconnects := nc.Stats().Reconnects
		if err := j.connected(); err != nil {
			return err
		}
		if err := j.attach(ctx, patience); err != nil {
			patience = min(patience+patience/4, attemptLimit)
			return refused.judge(err)
		}
		j.checked.Store(reconnects)
		return nil
	})
	if j.clustered && errors.Is(err, ErrUnavailable) {
		err = fmt.Errorf("%w; the store needs a majority of the brokers, and all its replicas when it is new: start them, or try again after their election", err)
	}
	if err != nil {
		return nil, fmt.Errorf("coordination store: open bucket %q: %w", o.Bucket, err)
	}
	return j, nil
}

// Reopen opens the store that has replaced a lost one, creating it if there is none. If it finds an outdated copy of
// j's own store, it fails with [ErrStoreLost], because that copy would repeat revisions.
func (j *JetStream) Reopen(ctx context.Context) (*JetStream, error) {
	next, err := OpenJetStream(ctx, j.nc, j.o)
	if err == nil && next.root == j.root {
		if back := j.wentBack.Load(); back != nil {
			return nil, *back
		}
		err = j.retry(ctx, j.verify)
	}
	if err != nil {
		return nil, err
	}
	return next, nil
}

// attach looks up the bucket's stream, or creates it, and validates its configuration. If several processes create the
// stream concurrently, one succeeds and the others find it on their next attempt. patience limits the lookup.
func (j *JetStream) attach(ctx context.Context, patience time.Duration) error {
	prefix := "$KV." + j.o.Bucket + "."
	lookup, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	s, err := j.js.Stream(lookup, j.streamName())
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		s, err = j.create(ctx, j.config(prefix+rand.Text()+"."))
	}
	switch {
	case errors.Is(err, nats.ErrNoResponders), errors.Is(err, jetstream.ErrJetStreamNotEnabled), errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount):
		return permanent{fmt.Errorf("the server has no JetStream; enable JetStream (nats-server -js) or use tributary broker: %w", err)}
	case err != nil:
		return err
	}
	cfg := s.CachedInfo().Config
	if !cfg.AllowAtomicPublish || !cfg.AllowMsgTTL {
		return permanent{fmt.Errorf("the bucket lacks atomic batches or times to live (server %s); use nats-server 2.14.3 or later (or 2.12.12) and a bucket that Tributary created", j.nc.ConnectedServerVersion())}
	}
	if len(cfg.Subjects) != 1 || !strings.HasPrefix(cfg.Subjects[0], prefix) || !strings.HasSuffix(cfg.Subjects[0], ".>") ||
		strings.Count(cfg.Subjects[0], ".") != 3 || cfg.MaxMsgsPerSubject != 1 {
		return permanent{errors.New("the bucket was created by another application; choose another name")}
	}
	j.stream, j.root = s, strings.TrimSuffix(cfg.Subjects[0], ">")
	return nil
}

func (j *JetStream) streamName() string { return "KV_" + j.o.Bucket }

// config returns the stream configuration for subjects below root. It differs from a KV bucket of nats.go in two ways:
// atomic batches are allowed, and direct reads are not, because followers serve them too and may lag. The history must
// be 1; otherwise the server extends short TTLs to the TTL of deletion markers.
func (j *JetStream) config(root string) jetstream.StreamConfig {
	return jetstream.StreamConfig{
		Name: j.streamName(), Description: "tributary authority", Subjects: []string{root + ">"},
		MaxMsgsPerSubject: 1, MaxMsgs: -1, MaxBytes: -1, MaxMsgSize: -1, MaxConsumers: -1,
		Storage: jetstream.FileStorage, Replicas: j.o.Replicas, Discard: jetstream.DiscardNew,
		FirstSeq:    uint64(max(now().UnixMilli(), 1)),
		AllowRollup: true, DenyDelete: true,
		AllowMsgTTL: true, SubjectDeleteMarkerTTL: j.o.markerTTL, AllowAtomicPublish: true,
	}
}

// headerRoom is the number of bytes that a message reserves for the headers of a record.
const headerRoom = 1 << 10

// MaxValue implements [Limited]. It returns the largest value, in bytes, that fits into one broker message.
func (j *JetStream) MaxValue() int { return int(j.nc.MaxPayload()) - headerRoom }

// Close stops all watches, closes their channels and waits for them to end. Later calls fail with ErrUnavailable; calls
// in progress are not interrupted. Keys, leases and the connection are left unchanged.
func (j *JetStream) Close() error {
	j.mu.Lock()
	j.end()
	j.mu.Unlock()
	j.watches.Wait()
	return nil
}

// permanent marks an error that another attempt would only repeat.
type permanent struct{ error }

func (p permanent) Unwrap() error { return p.error }

func isPermanent(err error) bool {
	return errors.Is(err, ErrNotFound) || errors.Is(err, ErrStoreLost) || errors.Is(err, ErrBadOp) || errors.As(err, new(permanent))
}

// bound returns a cancelable child of ctx, with the default timeout if ctx has no deadline.
func (j *JetStream) bound(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	limit := 5 * time.Second
	if j.clustered {
		limit = electionLimit
	}
	return context.WithTimeout(ctx, cmp.Or(j.o.Limit, limit))
}

// retry calls f until it succeeds, fails permanently or the time limit passes. f must not modify the store.
func (j *JetStream) retry(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := j.bound(ctx)
	defer cancel()
	for {
		err := ctx.Err()
		if err == nil {
			err = f(ctx)
		}
		if err == nil || isPermanent(err) {
			return err
		}
		if end := pause(ctx); end != nil {
			return unavailable(err, end)
		}
	}
}

// unavailable wraps the last attempt's error (last) and the error that stopped the retries (end) in ErrUnavailable.
func unavailable(last, end error) error {
	if errors.Is(last, end) {
		return fmt.Errorf("%w: %w", ErrUnavailable, last)
	}
	return fmt.Errorf("%w: %w (%w)", ErrUnavailable, last, end)
}

// pause sleeps between two attempts. It returns an error if ctx ends first, and the caller must then stop retrying.
func pause(ctx context.Context) error {
	t := time.NewTimer(retryWait)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// connected returns an error if no request can be sent now, because the store is closed or lost or the connection is
// down.
func (j *JetStream) connected() error {
	if err := j.wentBack.Load(); err != nil {
		return *err
	}
	if j.life.Err() != nil {
		return permanent{fmt.Errorf("%w: %w", ErrUnavailable, errClosed)}
	}
	if j.nc.IsClosed() {
		return permanent{fmt.Errorf("%w: %w", ErrUnavailable, nats.ErrConnectionClosed)}
	}
	if !j.nc.IsConnected() {
		return errDisconnected
	}
	return nil
}

// attempt returns a context for one request, which ends after attemptLimit or when the connection is lost. Otherwise
// nats.go would keep waiting for a reply that can no longer arrive.
func (j *JetStream) attempt(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, attemptLimit)
	ctx, stop := j.whileConnected(ctx)
	return ctx, func() { stop(); cancel() }
}

// whileConnected returns a child of ctx that is also canceled when the connection is lost after this call. The returned
// function stops monitoring the connection.
func (j *JetStream) whileConnected(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	status := j.nc.StatusChanged(nats.RECONNECTING, nats.DISCONNECTED, nats.CLOSED)
	var wait sync.WaitGroup
	wait.Go(func() {
		if _, lost := <-status; lost { // otherwise closed by RemoveStatusListener
			cancel(errDisconnected)
		}
	})
	return ctx, func() {
		j.nc.RemoveStatusListener(status)
		wait.Wait()
		cancel(nil)
	}
}

// ready returns an error unless a request can be sent now. After a reconnection it first verifies that the store is
// still the same.
func (j *JetStream) ready(ctx context.Context) error {
	if err := j.connected(); err != nil {
		return err
	}
	reconnects := j.nc.Stats().Reconnects
	if reconnects == j.checked.Load() {
		return nil
	}
	if err := j.verify(ctx); err != nil {
		return err
	}
	j.checked.Store(reconnects)
	return nil
}

// verify returns ErrStoreLost unless the bucket is the one that was opened and has not gone back to an earlier
// revision.
func (j *JetStream) verify(ctx context.Context) error {
	ctx, cancel := j.attempt(ctx)
	defer cancel()
	seen := j.seen.Load()
	s, err := j.js.Stream(ctx, j.streamName())
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return fmt.Errorf("%w: bucket %q is gone", ErrStoreLost, j.o.Bucket)
	}
	if err != nil {
		return fmt.Errorf("verify the store: %w", err)
	}
	info := s.CachedInfo()
	if !slices.Equal(info.Config.Subjects, []string{j.root + ">"}) {
		return fmt.Errorf("%w: bucket %q is another one of the same name", ErrStoreLost, j.o.Bucket)
	}
	// With replicas a new leader may not have applied all that is committed.
	if info.Config.Replicas <= 1 && info.State.LastSeq < seen {
		return fmt.Errorf("%w: bucket %q is at revision %d and was at %d; was an old copy restored?", ErrStoreLost, j.o.Bucket, info.State.LastSeq, seen)
	}
	return nil
}

// Seen returns the highest revision that j has received from the store.
func (j *JetStream) Seen() uint64 { return j.seen.Load() }

// saw raises the highest seen revision to rev. That revision is used to detect an outdated copy of the store.
func (j *JetStream) saw(rev uint64) {
	for {
		old := j.seen.Load()
		if rev <= old || j.seen.CompareAndSwap(old, rev) {
			return
		}
	}
}

// Lease acquires key with the given value and returns a lease that expires after ttl unless it is renewed.
func (j *JetStream) Lease(ctx context.Context, key string, value []byte, ttl time.Duration) (Lease, error) {
	return newLease(ctx, j, key, value, ttl)
}
