package authority

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	heartbeat = time.Second
	// readerTimeout is the time without a message after which a reader fails, because its consumer is gone or the
	// server hangs.
	readerTimeout = 2*heartbeat + heartbeat/2
	// idleConsumer is how long the server keeps a consumer that has no subscriber and could not be deleted.
	idleConsumer = 10 * time.Second
)

var errGap = errors.New("the server's messages have a gap")

// reader delivers the records under a prefix in the order of their revisions:
// first the newest one of each key, deletions included, then each change. It
// ends with an error as soon as it may have missed one: when the connection is
// lost, after a gap, or when the server has been silent. Used by one goroutine.
type reader interface {
	// next waits for the next record. A record without a key carries no change; it only signals that the reader may
	// have caught up.
	next(ctx context.Context) (record, error)
	// caughtUp reports whether all records that existed at the start have been delivered.
	caughtUp() bool
	close()
}

// openReader creates a reader for the keys with the given prefix, without retrying.
func (j *JetStream) openReader(ctx context.Context, prefix string) (reader, error) {
	if j.replicas() <= 1 {
		if r, err := j.openConsumer(ctx, prefix); !errors.Is(err, jetstream.ErrMaximumConsumersLimit) {
			return r, err
		}
	}
	if err := j.connected(); err != nil {
		return nil, err
	}
	return &poller{j: j, filter: j.filter(prefix), from: 1}, j.verify(ctx)
}

// consumer is the [reader] of a bucket on one server: a push consumer without
// acknowledgements. Its messages are numbered without gaps, and heartbeats repeat
// the last number.
type consumer struct {
	j        *JetStream
	sub      *nats.Subscription
	name     string
	received uint64 // messages so far
	initial  uint64 // messages that existed at the start
	current  bool   // all initial messages have been delivered

	ctx    context.Context // this reader's own context; ends when the connection is lost
	cancel context.CancelFunc
}

func (j *JetStream) openConsumer(ctx context.Context, prefix string) (_ *consumer, err error) {
	ctx, cancel := j.attempt(ctx)
	defer cancel()
	// A consumer in the server's memory may or may not survive a reconnection, so the reader always ends with the
	// connection.
	r := &consumer{j: j}
	r.ctx, r.cancel = j.whileConnected(context.Background())
	defer func() {
		if err != nil {
			r.close()
		}
	}()
	if err := j.connected(); err != nil {
		return nil, err
	}
	inbox := j.nc.NewInbox()
	if r.sub, err = j.nc.SubscribeSync(inbox); err != nil {
		return nil, err
	}
	if err := r.sub.SetPendingLimits(-1, -1); err != nil {
		return nil, err
	}
	c, err := j.js.CreatePushConsumer(ctx, j.streamName(), jetstream.ConsumerConfig{
		DeliverSubject: inbox, DeliverPolicy: jetstream.DeliverLastPerSubjectPolicy, AckPolicy: jetstream.AckNonePolicy,
		FilterSubject: j.filter(prefix), IdleHeartbeat: heartbeat, InactiveThreshold: idleConsumer,
		MemoryStorage: true, Replicas: 1,
	})
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound):
		return nil, fmt.Errorf("%w: bucket %q is gone", ErrStoreLost, j.o.Bucket)
	case err != nil:
		return nil, err
	}
	info := c.CachedInfo()
	r.name = info.Name
	// Some messages may have been delivered before the server wrote its reply.
	r.initial = info.NumPending + info.Delivered.Consumer
	r.current = r.initial == 0
	// A replaced store would look empty, because the filter matches nothing in it.
	if err := j.verify(ctx); err != nil {
		return nil, err
	}
	return r, nil
}

// filter returns the narrowest wildcard subject that covers all keys with the given prefix.
func (j *JetStream) filter(prefix string) string {
	return j.root + prefix[:strings.LastIndexByte(prefix, '.')+1] + ">"
}

func (r *consumer) caughtUp() bool { return r.current }

func (r *consumer) next(ctx context.Context) (record, error) {
	ctx, cancel := context.WithTimeout(ctx, readerTimeout)
	defer cancel()
	defer context.AfterFunc(r.ctx, cancel)()
	m, err := r.sub.NextMsgWithContext(ctx)
	if err != nil {
		return record{}, fmt.Errorf("wait for changes: %w", err)
	}
	if status := m.Header.Get("Status"); status != "" {
		if status == "100" && m.Header.Get("Nats-Last-Consumer") != strconv.FormatUint(r.received, 10) {
			return record{}, errGap
		}
		// The server is idle, so any initial record that has not arrived was removed in the meantime.
		r.current = true
		return record{}, nil
	}
	meta, err := m.Metadata()
	if err != nil {
		return record{}, fmt.Errorf("a message of the consumer: %w", err)
	}
	r.received++
	if meta.Sequence.Consumer != r.received {
		return record{}, errGap
	}
	r.current = r.current || r.received >= r.initial || meta.NumPending == 0
	return r.j.newRecord(m.Subject, meta.Sequence.Stream, m.Header, m.Data), nil
}

// close unsubscribes and, if the connection is up, deletes the consumer on the server.
func (r *consumer) close() {
	r.cancel()
	if r.sub == nil {
		return
	}
	// An error means that the consumer is already gone, or will be removed once it is idle.
	_ = r.sub.Unsubscribe()
	if r.name != "" && r.j.nc.IsConnected() {
		ctx, cancel := context.WithTimeout(context.Background(), heartbeat)
		defer cancel()
		_ = r.j.js.DeleteConsumer(ctx, r.j.streamName(), r.name)
	}
}
