package federated

import (
	"math"
	"time"

	"tributary/internal/base/rng"
	"tributary/job"
)

// latency determines when clients finish. It is a function of the seed, the client and the round, so the order of the
// calls does not matter.
type latency struct {
	job.Latency
	seed uint64
}

// longest is the maximum latency in nanoseconds, so that sums of latencies fit in 64 bits.
const longest = 1e16

// of returns how long a client takes in the given attempt at a step, and whether it succeeds. A failure becomes known
// at the time when the client would have finished. lot is a random number that breaks ties between clients that finish
// together. Times are rounded, because the last bits of eˣ differ between platforms.
func (l *latency) of(client int, step, try uint64) (took time.Duration, ok bool, lot uint64) {
	key := rng.New(l.seed, "latency").With(uint64(client))
	now := key.With(step).With(try)
	z := float64(l.Spread*key.Normal(0)) + float64(l.Jitter*now.Normal(0))
	took = time.Duration(math.Min(float64(l.Median)*math.Exp(z), longest))
	return took.Round(time.Microsecond), now.WithString("dropout").Float64(0) >= l.Dropout, now.WithString("tie").Uint64(0)
}
