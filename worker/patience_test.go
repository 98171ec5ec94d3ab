package worker

import (
	"context"
	"errors"
	"testing"
	"time"

	"tributary/internal/test/bubble"
)

func TestPatienceCountsFromTheLastProgress(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		began := time.Now()
		ctx, cancel := whileMoving(t.Context(), time.Minute, func() uint64 { return uint64(min(time.Since(began), time.Hour) / (50 * time.Second)) })
		defer cancel()
		<-ctx.Done()
		if after := time.Since(began) - time.Hour; after < time.Minute || after > 70*time.Second || !errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
			t.Errorf("ended %v after the last progress, with %v", after, context.Cause(ctx))
		}
	})
}
