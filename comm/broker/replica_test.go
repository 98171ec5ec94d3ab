package broker

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

func TestCheckReplica(t *testing.T) {
	peers := func(third jetstream.PeerInfo) *jetstream.ClusterInfo {
		return &jetstream.ClusterInfo{Leader: "a", Replicas: []*jetstream.PeerInfo{{Name: "b", Current: true}, &third}}
	}
	lagging := func(c *jetstream.ClusterInfo) *jetstream.ClusterInfo {
		c.Replicas[0].Current = false
		return c
	}
	for _, c := range []struct {
		broker string
		size   int
		info   *jetstream.ClusterInfo
		want   string
	}{
		{"a", 3, peers(jetstream.PeerInfo{Name: "c", Offline: true}), ""},
		{"b", 3, peers(jetstream.PeerInfo{Name: "c", Offline: true}), ""},
		{"c", 3, peers(jetstream.PeerInfo{Name: "c"}), "not current yet"},
		{"d", 3, peers(jetstream.PeerInfo{Name: "c", Offline: true}), "--name c and an empty --dir"},
		{"d", 3, peers(jetstream.PeerInfo{Name: "c", Current: true}), "no route to a broker that does: c"},
		{"d", 3, peers(jetstream.PeerInfo{Name: "live", Current: true}), "which is on a and b and live"},
		{"d", 3, lagging(peers(jetstream.PeerInfo{Name: "c", Offline: true})), "--name c and an empty --dir"},
		{"d", 3, lagging(peers(jetstream.PeerInfo{Name: "live", Current: true})), "which is on a and b and live"},
		{"d", 5, peers(jetstream.PeerInfo{Name: "c", Current: true}), ""},
		{"a", 3, &jetstream.ClusterInfo{}, "no leader"},
	} {
		err := Options{Name: c.broker, Cluster: Cluster{Name: "x", Size: c.size}}.checkReplica(c.info, []string{"a", "b", "live"})
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("broker %s of %d: %v, want %q", c.broker, c.size, err, c.want)
		}
	}
}
