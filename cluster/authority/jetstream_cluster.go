package authority

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"tributary/comm"
	"tributary/internal/base/quota"
	"tributary/internal/base/runstore"
)

const (
	// maxReplicas is the default limit on replicas. Three survive the failure of one server, and more make writes
	// slower.
	maxReplicas = 3
	// electionLimit is the default timeout of calls in a cluster. Its servers take up to 9 s to detect a lost leader,
	// and as long again after a split vote.
	electionLimit = 20 * time.Second
	// firstLookup is the first timeout for finding the bucket. Until a new cluster has a leader, it ignores requests.
	firstLookup = 300 * time.Millisecond
	// A watch asks the leader of a cluster for changes when a writer announces one. It also asks after a pause that
	// doubles from firstPoll to lastPoll, because announcements get lost, and expiries make none.
	firstPoll = 50 * time.Millisecond
	lastPoll  = 2 * time.Second
)

// These JetStream error codes mean that the cluster has fewer servers than replicas, or that the server is not in a
// cluster.
const (
	codeNoPeers      jetstream.ErrorCode = 10005
	codeNotClustered jetstream.ErrorCode = 10074
)

// create creates the stream, by default with one replica per server, up to maxReplicas. This module's brokers announce
// the planned size of their cluster; with other NATS servers, create tries fewer replicas until it succeeds.
// The name of a run's cluster may ask for more than maxReplicas.
func (j *JetStream) create(ctx context.Context, cfg jetstream.StreamConfig) (jetstream.Stream, error) {
	cfg.Replicas = cmp.Or(cfg.Replicas, runstore.Replicas(j.nc.ConnectedClusterName()))
	if cfg.Replicas > 0 || j.nc.ConnectedClusterName() == "" {
		return j.createWithinLimits(ctx, cfg)
	}
	if n := comm.Brokers(j.nc); n > 0 {
		cfg.Replicas = min(n, maxReplicas)
		return j.createWithinLimits(ctx, cfg)
	}
	for cfg.Replicas = maxReplicas; ; cfg.Replicas-- {
		if s, err := j.createWithinLimits(ctx, cfg); !tooFew(err) || cfg.Replicas == 1 {
			return s, err
		}
	}
}

// tooFew reports whether err means that the cluster or the account does not allow that many replicas.
func tooFew(err error) bool {
	if errors.Is(err, quota.ErrReplicas) {
		return true
	}
	var api *jetstream.APIError
	return errors.As(err, &api) && (api.ErrorCode == codeNoPeers || api.ErrorCode == codeNotClustered)
}

// replicas returns the number of servers that hold the bucket.
func (j *JetStream) replicas() int { return j.stream.CachedInfo().Config.Replicas }

// changedSubject returns the subject on which changes of the given stream subject are announced. The stream does not
// store these announcements.
func (j *JetStream) changedSubject(subject string) string {
	return "$KV." + j.o.Bucket + ".changed." + strings.TrimPrefix(subject, j.root)
}

// announce notifies the watches of a replicated bucket that the keys of ops have changed.
func (j *JetStream) announce(ops []Op) {
	if j.replicas() <= 1 {
		return
	}
	for _, op := range ops {
		_ = j.nc.Publish(j.changedSubject(j.root+op.Key), nil) // if it is lost, the next poll finds the change
	}
}

// poller is the [reader] for a replicated bucket. It requests one record at a time from the leader, because a consumer
// could be placed on any replica, including one that lags or has just failed. It also serves an account that allows
// no further consumer.
type poller struct {
	j      *JetStream
	filter string
	from   uint64    // the lowest revision that has not been delivered yet
	idle   bool      // the last request found no record
	sure   time.Time // when the store was last verified; zero before the poller has caught up

	sub     *nats.Subscription // to announcements; nil until the poller first waits
	changed chan struct{}
	pause   time.Duration
}

// wait returns when a change is announced, or when the next poll is due.
func (p *poller) wait(ctx context.Context) (err error) {
	if p.sub == nil {
		p.changed, p.pause = make(chan struct{}, 1), firstPoll
		p.sub, err = p.j.nc.Subscribe(p.j.changedSubject(p.filter), func(*nats.Msg) {
			select {
			case p.changed <- struct{}{}:
			default:
			}
		})
		if err != nil {
			return err
		}
	}
	select {
	case <-p.changed:
	case <-time.After(p.pause):
		p.pause = min(2*p.pause, lastPoll)
	case <-ctx.Done():
	}
	return ctx.Err()
}

func (p *poller) next(ctx context.Context) (record, error) {
	if p.idle {
		if err := p.wait(ctx); err != nil {
			return record{}, err
		}
	}
	r, err := p.j.fetch(ctx, func(ctx context.Context) (*jetstream.RawStreamMsg, error) {
		return p.j.stream.GetMsg(ctx, p.from, jetstream.WithGetMsgSubject(p.filter))
	})
	p.from, p.idle = max(p.from, r.Revision+1), r.Revision == 0
	if err == nil && p.idle && time.Since(p.sure) > heartbeat {
		p.sure, err = time.Now(), p.j.verify(ctx) // the filter matches nothing in another store
	}
	return r, err
}

func (p *poller) caughtUp() bool { return !p.sure.IsZero() }

func (p *poller) close() {
	if p.sub != nil {
		_ = p.sub.Unsubscribe() // fails only when the connection has ended
	}
}
