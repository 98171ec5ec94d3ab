package sitelink

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"tributary/internal/base/pieces"
)

func TestReplyToAnEarlierCallIsIgnored(t *testing.T) {
	runRig(t, 0, 0, func(r *rig) {
		h, _ := r.listen(7)
		north, _ := r.mustJoin(LinkOptions{Site: "north"})
		first := r.call(h, 0, allocate, []byte("round 1"))
		earlier, _ := r.next(north)
		north.Reply(earlier, earlier.Parts...)
		r.wantEcho(first)

		second := r.call(h, 0, allocate, []byte("round 2"))
		synctest.Wait()
		delayed := outgoing{earlier.parcel.number, []pieces.Value{pieces.NewValue([]byte("round 1"))}}
		north.whileOpen(func() { delayed.offer(sender{*north.header(), north.send}, 100, nil) })
		synctest.Wait()
		r.echo(north)
		r.wantEcho(second)
	})
}

// The reply to a cancelled call answers no later call, and a site that was cut off gets the call that it has missed.
func TestCancelledCall(t *testing.T) {
	for seed := range uint64(4) {
		runRig(t, seed, 0.1, func(r *rig) {
			h, _ := r.listen(7)
			north, conn := r.mustJoin(LinkOptions{Site: "north"})
			ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
			defer cancel()
			if _, err := h.Call(ctx, 0, []pieces.Value{pieces.NewValue(long)}, allocate); !errors.Is(err, context.DeadlineExceeded) || !h.Reachable(0) {
				r.Fatalf("the call to a busy site ends with %v", err)
			}
			late, _ := r.next(north)
			conn.kill()
			time.Sleep(time.Minute)
			before := r.sent("script")
			next := r.call(h, 0, allocate, []byte("round 2"), long)
			if synctest.Wait(); h.Reachable(0) || r.sent("script") > before {
				r.Error("the script takes a silent site for reachable")
			}
			r.mu.Lock()
			conn.dead = false
			r.mu.Unlock()
			north.Reply(late, late.Parts...)
			r.echo(north)
			r.wantEcho(next)
		})
	}
}
