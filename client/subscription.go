package client

import (
	"context"

	impl "tributary/internal/client"
	"tributary/job/plan"
)

// Subscription receives the versions of a job with publish. It must be used by only one goroutine. If its field Patience
// is set, an update fails after that time without a new chunk.
type Subscription impl.Subscription

// Subscribe starts to follow the parameters of a job with publish. The job never waits for the subscriber.
func (r Reader) Subscribe(p *plan.Pipeline) (*Subscription, error) {
	s, err := impl.Reader(r).Subscribe(p)
	return (*Subscription)(s), err
}

// Update returns the job's latest complete version. After an error, such as that of a link that is too slow, the
// values of earlier results are no longer valid, and the next call continues the read.
func (s *Subscription) Update(ctx context.Context) (Published, error) {
	p, err := (*impl.Subscription)(s).Update(ctx)
	return Published(p), err
}

// Close ends the subscription.
func (s *Subscription) Close() { (*impl.Subscription)(s).Close() }

// Published is one complete version of the parameters of a job with publish.
type Published struct {
	Params   []uint16 // bfloat16; valid until the next update begins
	Step     uint64   // number of updates applied; it may decrease after a rollback
	Timeline uint64
	Bytes    int  // payload bytes received since the previous complete version
	Changed  bool // It is the first version, or differs from the previous one.
	Ended    bool // The job has finished or stopped at this version.
}
