package comm

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/internal/test/bubble"
)

func TestDialTriesUntilWaitHasPassed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		attempts, notices := 0, 0
		find := func(context.Context) (string, error) {
			attempts++
			return "", errors.New("no broker is known")
		}
		const wait = tellEvery + time.Second
		_, err := DialNATS(t.Context(), Options{Find: find, Wait: wait, OnWait: func(string) { notices++ }})
		if err == nil || attempts != 1+int(wait/retryEvery) || notices != 2 {
			t.Errorf("%d attempts and %d notices; error: %v", attempts, notices, err)
		}
	})
}

func TestRefusalsAreEnduredUntilWaitHasPassed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		gaveUp := false
		c := &natsConn{log: slog.New(slog.DiscardHandler),
			refusal: refusal{patience: time.Minute, tell: func(error) { gaveUp = true }}}
		for second := range 61 {
			c.refused(nats.ErrAuthorization)
			if gaveUp != (second == 60) {
				t.Fatalf("gave up after %d s: %t", second, gaveUp)
			}
			<-time.After(time.Second)
		}
	})
}
