package authority

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"tributary/comm"
)

const (
	// mostReplicas survive the failure of one server; more only make writes slower.
	mostReplicas = 3
	// electionLimit bounds calls in a cluster, whose servers take up to 9 s to miss a leader,
	// and as long again after a split vote.
	electionLimit = 20 * time.Second
	// A watch asks the leader of a cluster for changes when a writer announces one. It also asks after a pause that
	// doubles from firstPoll to lastPoll, because announcements get lost, and expiries and older programs make none.
	firstPoll = 50 * time.Millisecond
	lastPoll  = 2 * time.Second
)

// Codes of a cluster with fewer servers than replicas, and of a server without a cluster.
const (
	codeNoPeers      jetstream.ErrorCode = 10005
	codeNotClustered jetstream.ErrorCode = 10074
)

// create creates the stream, by default with as many replicas as there are servers. Brokers of
// this module tell how many they will be; of other servers those count that are there.
func (j *JetStream) create(ctx context.Context, cfg jetstream.StreamConfig) (jetstream.Stream, error) {
	if cfg.Replicas > 0 || j.nc.ConnectedClusterName() == "" {
		return j.js.CreateStream(ctx, cfg)
	}
	if n := comm.Brokers(j.nc); n > 0 {
		cfg.Replicas = min(n, mostReplicas)
		return j.js.CreateStream(ctx, cfg)
	}
	for cfg.Replicas = mostReplicas; ; cfg.Replicas-- {
		if s, err := j.js.CreateStream(ctx, cfg); !tooFew(err) || cfg.Replicas == 1 {
			return s, err
		}
	}
}

func tooFew(err error) bool {
	var api *jetstream.APIError
	return errors.As(err, &api) && (api.ErrorCode == codeNoPeers || api.ErrorCode == codeNotClustered)
}

// replicas is how many servers hold the bucket.
func (j *JetStream) replicas() int { return j.stream.CachedInfo().Config.Replicas }

// changedSubject is where changes of a subject of the stream are announced. It is not part of the stream.
func (j *JetStream) changedSubject(subject string) string {
	return "$KV." + j.o.Bucket + ".changed." + strings.TrimPrefix(subject, j.root)
}

// announce tells the watches of a replicated bucket that keys have changed.
func (j *JetStream) announce(ops []Op) {
	if j.replicas() <= 1 {
		return
	}
	for _, op := range ops {
		_ = j.nc.Publish(j.changedSubject(j.root+op.Key), nil) // if it is lost, the next poll finds the change
	}
}

// poller is the [reader] of a replicated bucket: it asks the leader for one record after the
// other. A consumer would be placed on any replica, also on one that lags or has just died.
type poller struct {
	j      *JetStream
	filter string
	from   uint64    // the lowest revision that was not delivered
	idle   bool      // the last question found nothing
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
