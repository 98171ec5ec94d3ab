package coord

import (
	"fmt"
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
)

// secureRegistry is a job with a secure sum of the sites a to d.
func secureRegistry(t *testing.T) *office {
	t.Helper()
	o := registry(t, func(c *Config) {
		c.SecureSum, c.Registration.MinAvailable = &protocol.SecureSum{Sites: []string{"a", "b", "c", "d"}}, 4
	})
	o.ready()
	return o
}

// keyedSites connects sites, each as a new process with a new session key.
func (o *office) keyedSites(names ...string) {
	o.t.Helper()
	for _, name := range names {
		o.hear(wire.Header{Kind: wire.Join, Worker: name, Seq: o.inc + 1, Replace: 1}, nil)
		w := o.c.workers.byName[name]
		o.hear(wire.Header{Kind: wire.Beat, Worker: name, Incarnation: w.inc, Seq: w.nonce, Known: o.c.Ledger().N, Count: 1,
			SessionKey: fmt.Sprintf("%042dA=", w.inc)}, nil)
	}
}

func TestSecureSumNamesMissingSites(t *testing.T) {
	o := secureRegistry(t)
	o.keyedSites("a", "c", "stranger")
	o.sites("d") // It has no session key.
	if w := o.c.Status(o.now).WaitingFor; w == nil || !slices.Equal(w.Names, []string{"b", "d"}) {
		t.Errorf("the job waits for %+v", w)
	}
}

func TestOnlyFailuresHaltASecureSum(t *testing.T) {
	o := secureRegistry(t)
	o.keyedSites("a", "b", "c", "d")
	const restarts = round.MaxTries + 1
	for try := range uint64(restarts) {
		before := o.opened(0, try).Round.Sessions
		o.keyedSites("b")
		if after := o.opened(0, try+1).Round.Sessions; after[0] != before[0] || after[1] == before[1] {
			t.Fatalf("the session keys are %v, and were %v", after, before)
		}
	}
	for try := range uint64(round.MaxEmpty) {
		o.reportFit(0, 2, o.opened(0, restarts+try).Ranks[2], 0, `{"MemoryError":1}`)
	}
	o.wantHalt("c (MemoryError)")
}
