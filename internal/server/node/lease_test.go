package node

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/internal/server/store"
	"tributary/internal/test/bubble"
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

// A server that turns unfit or leaves says so in its lease, and is listed as alive throughout.
func TestLeaseChangesWithoutGap(t *testing.T) {
	h := &hall{t: t, dial: comm.NewMemory().Connect, auth: authority.NewMemory(nil), dir: t.TempDir()}
	h.editOptions = func(o *Options) { o.OneMachine = true } // No trial then finds the server fit again.
	n, stop := h.start("a")
	defer stop()
	changes, err := h.auth.Watch(t.Context(), admin.NodePrefix)
	noError(t, err)
	awaitLease := func(want store.Lease) {
		t.Helper()
		for e := range changes {
			if e.Deleted {
				t.Fatalf("the lease was deleted before it said %+v", want)
			}
			var got store.Lease
			if json.Unmarshal(e.Value, &got) == nil && got.Unfit == want.Unfit && got.Leaving == want.Leaving {
				return
			}
		}
	}
	n.setUnfit("its disk fails")
	awaitLease(store.Lease{Unfit: "its disk fails"})
	n.setUnfit("")
	awaitLease(store.Lease{})
	n.leave(drains)
	awaitLease(store.Lease{Leaving: true})
	n.stay()
	awaitLease(store.Lease{})
}

// immutableStore has leases without a method SetValue, as a user's own store may.
type immutableStore struct{ authority.Authority }

func (s immutableStore) Lease(ctx context.Context, key string, value []byte, ttl time.Duration) (authority.Lease, error) {
	lease, err := s.Authority.Lease(ctx, key, value, ttl)
	return struct{ authority.Lease }{lease}, err
}

func TestImmutableLeaseIsReplaced(t *testing.T) {
	h := &hall{t: t, dial: comm.NewMemory().Connect, auth: immutableStore{authority.NewMemory(nil)}, dir: t.TempDir()}
	n, stop := h.start("a")
	defer stop()
	n.leave(drains)
	h.await("the lease says that the server is leaving", func() bool {
		servers, _ := admin.Servers(t.Context(), h.auth)
		return len(servers) == 1 && servers[0].Leaving
	})
}
