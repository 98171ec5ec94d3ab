package authority

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"tributary/internal/base/quota"
)

// createWithinLimits creates the stream, with a size only if the account demands one.
func (j *JetStream) createWithinLimits(ctx context.Context, cfg jetstream.StreamConfig) (s jetstream.Stream, err error) {
	err = quota.Create(ctx, j.js, cfg.Replicas, func(size int64) (err error) {
		cfg.MaxBytes = size
		s, err = j.js.CreateStream(ctx, cfg)
		return err
	})
	return s, err
}

// creationTime is how long a cluster may count a new stream against the account's limits before it shows that stream.
const creationTime = 3 * time.Second

// refusals decides when an account's refusal of the stream is final. The first is not, because another process may just
// have used the last room for this very stream.
type refusals struct {
	clustered bool
	first     time.Time
}

// judge returns err, and marks it as permanent if it is a final refusal.
func (r *refusals) judge(err error) error {
	switch {
	case !errors.Is(err, quota.ErrExceeded):
	case r.first.IsZero():
		r.first = time.Now()
	case !r.clustered || time.Since(r.first) >= creationTime:
		return permanent{err}
	}
	return err
}
