package doctor

import (
	"context"
	"net/netip"
	"testing"
	"time"

	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/internal/test/quotatest"
)

func TestAccountLimits(t *testing.T) {
	access := cli.Broker{NATS: quotatest.Start(t, "jetstream {max_bytes_required: true, max_file: 1MB}"), Wait: time.Minute}
	expect(t, examine(t, Cmd{Broker: access}, 0), "failure limits .* max_file of 1048576 bytes")

	access.NATS = quotatest.Start(t, "jetstream {max_bytes_required: true, max_file: 2MB, max_consumers: 1}, limits {max_payload: 512KB}")
	expect(t, examine(t, Cmd{Broker: access}, 0), "ok limits .*max_bytes_required.* 1.0 MiB", "warning limits max_payload is 524288")

	link, err := access.Connect(t.Context(), "test", noLog)
	check(t, err)
	defer link.Close()
	store, err := link.Authority(t.Context())
	check(t, err)
	_, err = store.Watch(t.Context(), "")
	check(t, err)
	for _, c := range []struct {
		status string
		added  int
	}{{passed, 500 << 10}, {warning, 400 << 10}, {failure, 120 << 10}} {
		_, err := store.CAS(t.Context(), authority.Op{Key: c.status, Value: make([]byte, c.added)})
		check(t, err)
		expect(t, examine(t, Cmd{Broker: access}, 0), c.status+" limits the stream .*max_bytes", "warning limits .* max_consumers of 1")
	}
}

func TestSlowLookupIsOnlyAWarning(t *testing.T) {
	var now time.Time
	c := checker{Cmd: &Cmd{}, now: func() time.Time { return now }, resolve: func(ctx context.Context, _ string) ([]netip.Addr, error) {
		now = now.Add(5 * time.Second)
		return []netip.Addr{netip.IPv6Loopback()}, ctx.Err()
	}}
	var r report
	_, err := c.lookUp(t.Context(), &r, "broker", "one")
	check(t, err)
	expect(t, r, "ok name broker: one is ::1", "warning name broker: the lookup took 5 s")
}
