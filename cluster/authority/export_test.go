package authority

import (
	"context"
	"time"
)

// DeadlineOfCall returns the deadline of a call that begins now, and whose context has none.
func (j *JetStream) DeadlineOfCall() time.Time {
	ctx, cancel := j.bound(context.Background())
	defer cancel()
	deadline, _ := ctx.Deadline()
	return deadline
}

// WithMarkerTTL sets how long a deletion can be seen in the store.
func (o JetStreamOptions) WithMarkerTTL(d time.Duration) JetStreamOptions {
	o.markerTTL = d
	return o
}
