package worker

import (
	"context"
	"time"

	"tributary/internal/client"
)

// withPatience returns a context that ends after patience. In a decentralized job, whose steps and transfers may be
// long, that time counts from the latest round or byte.
func withPatience(ctx context.Context, w *client.Worker, patience time.Duration) (context.Context, context.CancelFunc) {
	if w.Plan().Network == nil {
		return context.WithTimeout(ctx, patience)
	}
	return whileMoving(ctx, patience, func() uint64 {
		s := w.Stats()
		return s.Rounds + s.PeerBytesIn + s.PeerBytesOut + s.BytesIn + s.BytesOut
	})
}

// whileMoving returns a context that ends with the cause [context.DeadlineExceeded] once progress has returned the same
// number for the time patience.
func whileMoving(ctx context.Context, patience time.Duration, progress func() uint64) (context.Context, context.CancelFunc) {
	const looks = 8 // within patience
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		tick := time.NewTicker(max(patience/looks, time.Millisecond))
		defer tick.Stop()
		last := progress()
		for still := 0; still < looks; {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			still++
			if now := progress(); now != last {
				last = now
				still = 0
			}
		}
		cancel(context.DeadlineExceeded)
	}()
	return ctx, func() { cancel(nil) }
}
