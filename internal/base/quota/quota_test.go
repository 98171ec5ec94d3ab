package quota

import (
	"errors"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

// The tests of package authority use real servers.
func TestSizeWithReplicas(t *testing.T) {
	tier := jetstream.Tier{ReservedStore: 40 << 20, Limits: jetstream.AccountLimits{MaxStore: 100 << 20, MaxBytesRequired: true}}
	for name, c := range map[string]struct {
		account jetstream.AccountInfo
		want    int64
		err     error
	}{
		"no tiers":     {jetstream.AccountInfo{Tier: tier}, 10 << 20, nil},
		"its tier":     {jetstream.AccountInfo{Tiers: map[string]jetstream.Tier{"R1": {}, "R3": tier}}, 30 << 20, nil},
		"another tier": {jetstream.AccountInfo{Tiers: map[string]jetstream.Tier{"R1": tier}}, 0, ErrReplicas},
	} {
		if got, err := Size(&c.account, 3); got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: got %d and %v, want %d and %v", name, got, err, c.want, c.err)
		}
	}
}
