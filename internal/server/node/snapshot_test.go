package node

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/internal/client"
	"tributary/internal/core/ledger"
	"tributary/internal/server/metrics"
	"tributary/job/plan"
)

// A server that restores or runs a job with a long journal, as release 0.9.0 leaves it, writes its snapshot. A command
// that only reads the folder does not.
func TestServerKeepsASnapshotOfItsJournal(t *testing.T) {
	h := &hall{t: t, dial: comm.NewMemory().Connect, auth: authority.NewMemory(nil), dir: t.TempDir()}
	_, stop := h.start("ps-1")
	h.submit("long", 3)
	if err := h.train("w1"); !errors.Is(err, client.ErrDone) {
		t.Fatal(err)
	}
	stop()
	dir := filepath.Join(h.dir, "ps-1", "long")
	path := filepath.Join(dir, metrics.DecisionsFile)
	journal, err := os.ReadFile(path)
	noError(t, err)
	padded := append(bytes.Repeat([]byte(" "), 600<<10), '\n')
	noError(t, os.WriteFile(path, bytes.Replace(journal, []byte("\n"), padded, 2), 0o600))

	snapshot := filepath.Join(dir, metrics.SnapshotFile)
	hasSnapshot := func() bool { _, err := os.Stat(snapshot); return err == nil }

	withLostStore := Options{Compiler: plan.Compiler{}, Name: "ps-1", Dir: filepath.Dir(dir), Auth: authority.NewMemory(nil)}
	for _, conn := range []comm.Conn{nil, h.dial("restoring")} {
		withLostStore.Data, withLostStore.Control = conn, conn
		n, err := NewNode(withLostStore)
		noError(t, err)
		noError(t, n.Answer("orphans", []byte("{}"), nil))
		if isServer := conn != nil; hasSnapshot() != isServer {
			t.Fatalf("a restore by a server: %v; a snapshot: %v", isServer, hasSnapshot())
		}
	}
	noError(t, withLostStore.Control.Close())
	noError(t, os.Remove(snapshot))

	_, stop = h.start("ps-1")
	h.await("the snapshot", hasSnapshot)
	stop()
	journal, err = os.ReadFile(path)
	noError(t, err)
	clear(journal[:100]) // Only a reader that uses the snapshot gets past this.
	noError(t, os.WriteFile(path, journal, 0o600))
	if rec, err := metrics.ReadRecord(dir, ledger.State{}); err != nil || !rec.Sum().Finished {
		t.Errorf("the folder has the record %+v: %v", rec, err)
	}
}
