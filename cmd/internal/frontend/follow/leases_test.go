package follow

import (
	"context"
	"encoding/json"
	"maps"
	"testing"

	"github.com/nats-io/nats.go"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/internal/server/cluster"
	"tributary/internal/test/bubble"
)

func TestOnlyLeasesOfLiveServersCount(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := authority.NewMemory(nil)
		lease := func(name string, replaces uint64) uint64 {
			revision, err := store.CAS(t.Context(), authority.Op{Key: admin.NodePrefix + name, Value: []byte("{}"), Expect: replaces})
			if err != nil {
				t.Error(err)
			}
			return revision
		}
		for _, name := range []string{"killed", "silent", "starting"} {
			lease(name, 0)
		}
		want := leases{"alive": lease("alive", 0), "restarted": lease("restarted", 0)}
		got := liveLeases(t.Context(), store, func(ctx context.Context, name, _ string, _ []byte, out any) error {
			switch name {
			case "killed":
				return nats.ErrNoResponders
			case "silent":
				<-ctx.Done()
				return ctx.Err()
			case "starting":
				return nil
			case "restarted":
				want[name] = lease(name, want[name])
			}
			answer, _ := json.Marshal(cluster.Health{Jobs: []string{"j"}})
			return json.Unmarshal(answer, out)
		})
		if !maps.Equal(got, want) {
			t.Errorf("got the leases %v, want %v", got, want)
		}
	})
}
