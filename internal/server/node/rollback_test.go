package node

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/core/watch"
	"tributary/internal/test/bubble"
	"tributary/job"
)

// unreported loses the reports of shards while its condition holds.
type unreported struct {
	comm.Conn
	loses func() bool
}

func (c unreported) Publish(subject string, h *wire.Header, payload []byte) error {
	if h.Kind == wire.Report && c.loses() {
		return nil
	}
	return c.Conn.Publish(subject, h, payload)
}

// A coordinator that takes over from a lost server may roll the job back before any shard has reported to it.
func TestRollbackCountsStepsBeforeAnyReport(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var lost atomic.Bool
		memory := comm.NewMemory()
		h := &hall{t: t, auth: authority.NewMemory(nil), dir: t.TempDir()}
		h.dial = func(name string) comm.Conn { return unreported{memory.Connect(name), lost.Load} }
		stops := map[string]func(){}
		for _, name := range []string{"a", "b"} {
			_, stops[name] = h.start(name)
		}
		h.submit("j", 9, func(s *job.Spec) { s.Servers = 2 })
		conn := h.dial("worker")
		defer conn.Close()
		w, err := client.Join(t.Context(), client.Options{Conn: conn, Job: "j", Worker: "w"})
		noError(t, err)
		defer w.Close()
		for {
			work, err := w.Pull(t.Context())
			if noError(t, err); work.Step == 3 {
				break
			}
			noError(t, w.Push(t.Context(), client.Contribution{Step: work.Step, Version: work.Version, Grad: slices.Clone(work.Params)}))
		}
		lost.Store(true)
		stops[h.rec.Coordinator]()
		delete(stops, h.rec.Coordinator)
		for _, stop := range stops {
			defer stop()
		}
		time.Sleep(20 * time.Second) // The time is virtual.
		var events []byte
		for name := range stops {
			events, err = os.ReadFile(filepath.Join(h.dir, name, "j", watch.EventsFile))
		}
		if !strings.Contains(string(events), "back to the start; 3 steps are repeated") {
			t.Errorf("the events are %s, %v", events, err)
		}
	})
}
