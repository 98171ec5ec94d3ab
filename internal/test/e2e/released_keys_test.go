package e2e

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"tributary/cluster/authority"
	"tributary/comm/broker"
	"tributary/comm/keys"
	"tributary/internal/test/lastrelease"
)

// jobEntries returns what a store holds about jobs, including their decisions, from which a spent budget follows.
func jobEntries(t *testing.T, o broker.Options) map[string]authority.Entry {
	b, err := broker.Start(o)
	closed(t, err)
	defer b.Close()
	nc, err := b.Connect()
	closed(t, err)
	defer nc.Close()
	store, err := authority.OpenJetStream(t.Context(), nc, authority.JetStreamOptions{Limit: patience})
	closed(t, err)
	defer store.Close()
	all, err := store.List(t.Context(), "")
	closed(t, err)
	entries := map[string]authority.Entry{}
	for _, e := range all {
		if !strings.HasPrefix(e.Key, "node.") { // Leases expire.
			entries[e.Key] = e
		}
	}
	return entries
}

func TestReleasedStoreOpensWithKeys(t *testing.T) {
	t.Parallel()
	s := &stored{t: t, dir: t.TempDir()}
	unpack(t, filepath.Join(released, lastrelease.Commit+".tar.gz"), s.dir)
	folder, err := keys.Create(t.TempDir(), keys.Options{Addresses: []string{"127.0.0.1"}})
	closed(t, err)
	defer folder.Close()
	k, err := keys.ReadBroker(folder.Path(keys.Brokers), time.Now())
	closed(t, err)

	want := jobEntries(t, broker.Options{StoreDir: s.path("broker")})
	got := jobEntries(t, broker.Options{StoreDir: s.path("broker"), Keys: k})
	same := func(a, b authority.Entry) bool { return a.Revision == b.Revision && slices.Equal(a.Value, b.Value) }
	if _, has := got["job.private"]; !has || !maps.EqualFunc(got, want, same) {
		t.Errorf("with keys the store has %v, want the same entries as in %v", slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want)))
	}
}

func TestLocalRunGetsTLSWithHost(t *testing.T) {
	t.Parallel()
	w := newWorkingDir(t)
	local := w.train("")
	local.signal(syscall.SIGINT)
	local.exits(patience)
	hosted := w.start("run --python sh --host 127.0.0.1 train.sh")
	hosted.says(`job "digits" was submitted before`, patience)
	w.expect("doctor --creds runs/train/keys/operator.creds", "TLS 1.3")
	hosted.signal(syscall.SIGINT)
	hosted.exits(patience)
}
