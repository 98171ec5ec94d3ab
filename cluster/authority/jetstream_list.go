package authority

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"
)

// readsAtOnce is the number of keys that a listing of a replicated bucket reads concurrently.
const readsAtOnce = 16

var errNoLeader = errors.New("the store has no leader")

// listByKey lists without a consumer: it asks the leader for the keys, and then reads each. A [poller] would follow the
// changes one by one, and never catch up with many servers that renew their leases.
func (j *JetStream) listByKey(ctx context.Context, prefix string) (map[string]Entry, error) {
	keys, err := j.keys(ctx, prefix)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	found := map[string]Entry{}
	g, reading := errgroup.WithContext(ctx)
	g.SetLimit(readsAtOnce)
	for _, key := range keys {
		g.Go(func() error {
			return j.retry(reading, func(ctx context.Context) error { // One slow answer must not restart the listing.
				r, err := j.last(ctx, key)
				if err == nil && r.Revision != 0 && !r.Deleted {
					mu.Lock()
					defer mu.Unlock()
					found[key] = r.Entry
				}
				return err
			})
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return found, j.verify(ctx) // Another store would have none of the keys.
}

// keys returns the keys with the given prefix that have a record, which may be a deletion.
func (j *JetStream) keys(ctx context.Context, prefix string) (keys []string, err error) {
	attempt, cancel := j.attempt(ctx)
	defer cancel()
	if err := j.connected(); err != nil {
		return nil, err
	}
	s, err := j.js.Stream(attempt, j.streamName()) // Info changes its handle, so j.stream cannot be used.
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, cmp.Or(j.verify(ctx), err)
	} else if err != nil {
		return nil, err
	}
	info, err := s.Info(attempt, jetstream.WithSubjectFilter(j.filter(prefix)))
	if err != nil {
		return nil, err
	}
	if j.replicas() > 1 && (info.Cluster == nil || info.Cluster.Leader == "") { // A follower has answered, and may lag.
		return nil, errNoLeader
	}
	for subject := range info.State.Subjects {
		if key := strings.TrimPrefix(subject, j.root); strings.HasPrefix(key, prefix) {
			keys = append(keys, key)
		}
	}
	return keys, nil
}
