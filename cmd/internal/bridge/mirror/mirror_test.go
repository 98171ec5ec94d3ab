package mirror

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/comm/broker"
)

// rig has a broker, and mirrors that know each other.
type rig struct {
	*testing.T
	broker *broker.Broker
}

func newRig(t *testing.T) rig {
	b, err := broker.Start(broker.Options{Port: -1, StoreDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return rig{t, b}
}

func (r rig) check(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r rig) until(done func() bool) {
	for !done() {
		sleep(r.Context(), pollEvery)
	}
}

// open returns a mirror in a folder, once it and the others have heard of each other's disks.
func (r rig) open(folder string, others ...*Mirror) *Mirror {
	nc, err := r.broker.Connect()
	r.check(err)
	r.Cleanup(nc.Close)
	m, err := Open(r.Context(), nc, "mirror", folder, filepath.Base(folder))
	r.check(err)
	r.Cleanup(m.Close)
	knows := func(a, b *Mirror) bool {
		return slices.ContainsFunc(a.view(), func(s status) bool { return s.Disk == b.view()[0].Disk })
	}
	for _, other := range others {
		r.until(func() bool { return knows(m, other) && knows(other, m) })
	}
	return m
}

var weights = bytes.Repeat([]byte("0123456"), pieceBytes/3)

func (r rig) checkpoint(label string) string {
	path := r.TempDir()
	r.check(os.Mkdir(filepath.Join(path, "inner"), 0o777))
	for name, data := range map[string][]byte{"weights": weights, "inner/label": []byte(label), "empty": nil} {
		r.check(os.WriteFile(filepath.Join(path, name), data, 0o666))
	}
	return path
}

func (r rig) wantCheckpoint(path, label string) {
	r.Helper()
	for name, want := range map[string][]byte{"weights": weights, "inner/label": []byte(label), "empty": nil} {
		if got, err := os.ReadFile(filepath.Join(path, name)); err != nil || !bytes.Equal(got, want) {
			r.Errorf("%s has %d bytes, %v; want those of %q", name, len(got), err, label)
		}
	}
}

func (r rig) fetch(m *Mirror, w Wanted, path string) string {
	r.Helper()
	path, err := m.Fetch(r.Context(), w, path)
	r.check(err)
	return path
}

func copiesIn(m *Mirror) int {
	found, _ := filepath.Glob(m.disk.join("*.copy"))
	return len(found)
}

func TestEntriesOutliveTheirMachine(t *testing.T) {
	r := newRig(t)
	leader := r.open(t.TempDir())
	other := r.open(t.TempDir(), leader)
	for _, c := range []struct {
		step  int64
		label string
	}{{1, "first"}, {2, "second"}, {3, "rolled back"}, {3, "third"}} {
		r.check(leader.Keep(t.Context(), Entry{Name: "best", Step: c.step}, r.checkpoint(c.label)))
	}
	leader.Close()
	other.Close()
	other = r.open(string(other.disk))
	replacement := r.open(t.TempDir(), other)
	if got := r.fetch(replacement, Wanted{Name: "best", Step: 1}, ""); got != "" {
		t.Errorf("the third newest step is still at %s", got)
	}
	r.wantCheckpoint(r.fetch(replacement, Wanted{Name: "best", Step: 2}, ""), "second")
	r.wantCheckpoint(r.fetch(replacement, Wanted{Name: "best", Step: 1, OrLater: true}, ""), "third")
	stale := r.checkpoint("another run's")
	r.wantCheckpoint(r.fetch(other, Wanted{Name: "best", Step: 3}, stale), "third")
	if got := copiesIn(other); got != 1 {
		t.Errorf("%d copies remain beside the restored one, want 1", got)
	}
}

func TestSharedDiskCopiesNothing(t *testing.T) {
	r := newRig(t)
	leader := r.open(t.TempDir())
	other := r.open(string(leader.disk), leader)
	path := filepath.Join(t.TempDir(), "best.ckpt")
	r.check(os.WriteFile(path, weights, 0o666))
	r.check(leader.Keep(t.Context(), Entry{Name: "best", Everywhere: true}, path))
	if got := r.fetch(other, Wanted{Name: "best"}, path); got != path || copiesIn(other) != 0 {
		t.Errorf("got %q and %d copies, want the leader's own file", got, copiesIn(other))
	}
	leader.Tell(json.RawMessage("7"))
	r.until(func() bool { notes := other.Notes(); return len(notes) == 1 && notes[0].SharesDisk })
	leader.Close()
	r.until(func() bool { return len(other.Notes()) == 0 })
	r.check(os.WriteFile(path, []byte("torn"), 0o666))
	if got := r.fetch(other, Wanted{Name: "best"}, path); got != "" {
		t.Errorf("a changed file still counts as the entry")
	}
}

func TestFailedCopyEndsTheWait(t *testing.T) {
	r := newRig(t)
	leader := r.open(t.TempDir())
	other := r.open(t.TempDir(), leader)
	path := r.checkpoint("first")
	r.check(os.WriteFile(filepath.Join(path, strings.Repeat("n", 250)), nil, 0o666)) // Its temporary name is too long.
	if err := leader.Keep(t.Context(), Entry{Name: "best"}, path); err == nil || copiesIn(other) != 0 {
		t.Errorf("got %v and %d copies, want an error and no partial copy", err, copiesIn(other))
	}
}

func TestBuildStaysInItsFolder(t *testing.T) {
	folder := t.TempDir()
	write := func(_ file, to string) error { return os.WriteFile(to, nil, 0o666) }
	if build(filepath.Join(folder, "part"), filepath.Join(folder, "copy"), []file{{Name: "../outside"}}, write) == nil {
		t.Error("a file outside of the entry was written")
	}
}

func TestOwing(t *testing.T) {
	e := Entry{Stamp: 1}
	all := Entry{Stamp: 2, Everywhere: true}
	v := view{
		{Disk: "a", Machine: "1", Holds: []Entry{e, all}}, {Disk: "b", Machine: "1"}, {Disk: "c", Machine: "2"}, {Disk: "c", Machine: "2"},
		{Disk: "d", Machine: "3", Failed: map[int64]string{1: "full"}}, {Disk: "e", Machine: "4"}, {Disk: "f", Machine: "5"},
	}
	for entry, want := range map[Entry]string{e: "c e", all: "c d e f b", {Stamp: 3}: ""} {
		if got := strings.Join(v.owing(entry), " "); got != want {
			t.Errorf("%+v: got %q, want %q", entry, got, want)
		}
	}
}
