package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/internal/client"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/internal/server/store"
	"tributary/internal/test/bubble"
	"tributary/job"
)

// The late write of an earlier coordinator takes effect, although no message announces it.
func TestUnannouncedDecisionTakesEffect(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		memory := comm.NewMemory()
		h := &hall{t: t, auth: authority.NewMemory(nil), dir: t.TempDir()}
		h.dial = func(name string) comm.Conn { return memory.Connect(name) }
		_, stop := h.start("a")
		defer stop()
		h.submit("j", 9, func(s *job.Spec) { s.Servers = 1 })
		conn := h.dial("worker")
		defer conn.Close()
		w, err := client.Join(t.Context(), client.Options{Conn: conn, Job: "j", Worker: "w"})
		noError(t, err)
		defer w.Close()
		_, err = w.Pull(t.Context())
		noError(t, err)

		decided, err := store.ReadDecided(t.Context(), h.auth, "j", ledger.State{})
		noError(t, err)
		led := decided.Sum()
		halt := &ledger.Decision{Kind: ledger.Halt, N: led.N + 1, Timeline: led.Timeline, Reason: "a late write"}
		_, err = decided.Replace(t.Context(), h.auth, "j", (&ledger.Record{State: *led, Last: halt}).Encode())
		noError(t, err)

		time.Sleep(7 * time.Second) // The time is virtual.
		events, err := os.ReadFile(filepath.Join(h.dir, "a", "j", watch.EventsFile))
		if !strings.Contains(string(events), halt.Reason) {
			t.Errorf("the events are %s, %v", events, err)
		}
	})
}
