package comm

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"
)

// machineAt returns a machine with one address, on which the names a, b and c are 192.0.2.1 to 192.0.2.3.
func machineAt(name, address string) machine {
	lookup := func(_ context.Context, host string) ([]netip.Addr, error) {
		if i := slices.Index([]string{"a", "b", "c"}, host); i >= 0 {
			host = fmt.Sprint("::ffff:192.0.2.", i+1)
		}
		if a, err := netip.ParseAddr(host); err == nil {
			return []netip.Addr{a}, nil
		}
		return nil, errors.New("no such host")
	}
	return machine{name: name, addresses: []netip.Addr{netip.MustParseAddr(address)}, lookup: lookup}
}

func TestOwnBrokerComesFirst(t *testing.T) {
	for _, brokers := range [][]string{
		{"tls://192.0.2.1:4222", "tls://192.0.2.2:4222", "tls://192.0.2.3:4222"},
		{"tls://a:4222", " tls://user:secret@b:4222", "tls://unknown:4222"},
		{"a:4222", "b:4222", "c:4222"},
		{"a:4222", "127.0.0.1:4223", "127.0.0.1:4222"},
	} {
		for i := range 20 {
			got := machineAt(fmt.Sprint("m", i), "192.0.2.2").order(t.Context(), brokers)
			if got[0] != brokers[1] || !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(brokers))) {
				t.Fatalf("the order of %q is %q", brokers, got)
			}
		}
	}
}

func TestOtherMachinesKeepToOneBroker(t *testing.T) {
	clients := map[string]int{}
	for i := range 300 {
		m := machineAt(fmt.Sprint("m", i), "192.0.2.4")
		first := m.order(t.Context(), []string{"a:1", "b:1", "c:1"})
		if again := m.order(t.Context(), []string{"c:1", "a:1", "b:1"}); !slices.Equal(first, again) {
			t.Fatalf("machine %s has the orders %q and %q", m.name, first, again)
		}
		clients[first[0]]++
	}
	if min(clients["a:1"], clients["b:1"], clients["c:1"]) < 70 {
		t.Errorf("the machines choose %v", clients)
	}
}

func TestIsRemote(t *testing.T) {
	for ends, want := range map[[2]string]bool{
		{"192.0.2.4:5", "192.0.2.1:4222"}:         true,
		{"[2001:db8::4]:5", "[2001:db8::1]:4222"}: true,
		{"192.0.2.1:5", "192.0.2.1:4222"}:         false,
		{"127.0.0.1:5", "127.0.0.2:4222"}:         false,
		{"pipe", "pipe"}:                          false,
	} {
		if got := isRemote(ends[0], ends[1]); got != want {
			t.Errorf("from %s to %s: remote is %t", ends[0], ends[1], got)
		}
	}
}
