package node

import (
	"context"
	"strings"
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/internal/bubble"
	"tributary/job/plan"
)

// absentStore does not answer reads between two times.
type absentStore struct {
	authority.Authority
	from, until time.Time
}

func (s absentStore) Get(ctx context.Context, key string) (authority.Entry, error) {
	if now := time.Now(); !now.Before(s.from) && now.Before(s.until) {
		return authority.Entry{}, authority.ErrUnavailable
	}
	return s.Authority.Get(ctx, key)
}

// A server waits for the store as long as it was told. A lease that expires during an outage does not free a live
// server's name for a second process.
func TestLeaseAfterOutage(t *testing.T) {
	for _, held := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) { // in virtual time
			store := absentStore{authority.NewMemory(nil), time.Now(), time.Now().Add(time.Minute)}
			if held {
				store.from = store.from.Add(time.Second)
				hold := func(ttl time.Duration) {
					_, err := store.Lease(t.Context(), admin.NodePrefix+"ps-1", []byte(`{"where":"elsewhere"}`), ttl)
					noError(t, err)
				}
				hold(3 * time.Second)
				defer time.AfterFunc(time.Minute+time.Second, func() { hold(time.Hour) }).Stop()
			}
			n, err := NewNode(Options{Compiler: plan.Compiler{}, Name: "ps-1", Auth: store, Wait: 2 * time.Minute})
			if err != nil {
				t.Fatal(err)
			}
			if _, err = n.takeLease(t.Context()); held != (err != nil) || held && !strings.Contains(err.Error(), "in use by another live process (elsewhere)") {
				t.Errorf("another process lives: %t; the error is %v", held, err)
			}
		})
	}
}
