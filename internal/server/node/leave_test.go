package node

import (
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/internal/core/watch"
)

// A drain that cannot finish lapses when its requests end. A finished one does not.
func TestDrainLapses(t *testing.T) {
	defer func(was time.Duration) { drainLapse = was }(drainLapse)
	drainLapse = time.Hour
	h := &hall{t: t, dial: comm.NewMemory().Connect, auth: authority.NewMemory(nil), dir: t.TempDir()}
	a, stop := h.start("a")
	defer stop()
	h.submit("j", 3)
	awaitLeaving := func(want bool) {
		h.await("the lease and the heartbeats say whether the server is leaving", func() bool {
			var s watch.Status
			servers, _ := admin.Servers(t.Context(), h.auth)
			return len(servers) == 1 && servers[0].Leaving == want &&
				a.Answer("status", []byte("j"), &s) == nil && len(s.Nodes) == 1 && s.Nodes[0].Leaving == want
		})
	}
	awaitLeaving(false)
	noError(t, a.Answer("drain", nil, nil))
	awaitLeaving(true)
	drainLapse = 0
	noError(t, a.Answer("drain", nil, nil))
	awaitLeaving(false)

	drainLapse = time.Hour
	b, stop := h.start("b")
	defer stop()
	h.await("the spare server is drained", func() bool {
		var d admin.Drained
		return b.Answer("drain", nil, &d) == nil && len(d.Needs) == 0
	})
	if b.stay(); b.leaving.Load() != drains {
		t.Error("a finished drain has lapsed")
	}
}
