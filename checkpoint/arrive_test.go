package checkpoint

import (
	"bytes"
	"errors"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
)

// streamOf is the file of a first checkpoint.
func streamOf(t testing.TB, shard int, ss []snapshot.Section) []byte {
	t.Helper()
	var b bytes.Buffer
	w := NewStream(&b, shard, ledger.CheckpointID{})
	for i := range ss {
		if err := w.Add(&ss[i]); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// arrive sends the pieces of b that are not there, in any order, and returns how many.
func arrive(t testing.TB, a Arrival, b []byte, most int) (sent int) {
	t.Helper()
	have, err := a.Sums(0, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	for _, i := range rand.Perm((len(b) + PieceLen - 1) / PieceLen) {
		piece := b[i*PieceLen : min(len(b), (i+1)*PieceLen)]
		if i < len(have) && have[i] == crc32.Checksum(piece, castagnoli) || sent == most {
			continue
		}
		if err := a.Put(i, piece); err != nil {
			t.Fatal(err)
		}
		sent++
	}
	return sent
}

// TestArrival: a first checkpoint comes in pieces, with an interruption; only what is
// missing comes again. It is the job's once it is whole and there is the job.
func TestArrival(t *testing.T) {
	ss := many(700_000, 3)
	b := streamOf(t, 2, ss)
	d := Dir{Path: filepath.Join(t.TempDir(), "job"), Job: []byte(aJob)}
	a := Arrival{Dir: d, Shard: 2, Digest: "abc"}
	seal := func(want bool) {
		t.Helper()
		if whole, err := a.Seal(int64(len(b))); err != nil || whole != want {
			t.Errorf("whole: %v, %v", whole, err)
		}
	}
	seal(false)
	all := len(b)/PieceLen + 1
	first := arrive(t, a, b, all/2)
	seal(false)
	if kept, err := a.Keep(true); kept || err != nil {
		t.Errorf("half a checkpoint is kept: %v, %v", kept, err)
	}
	// Pieces before the last that came may be holes.
	if rest := arrive(t, a, b, all); first+rest != all {
		t.Errorf("%d and %d pieces came, of %d", first, rest, all)
	}
	seal(true)
	if n := arrive(t, a, b, all); n != 0 {
		t.Errorf("%d pieces of a whole checkpoint came again", n)
	}
	old := serving(t, Dir{Path: d.Path, Job: []byte(`{"name":"older"}`)}, 2)
	if err := old.Save(2, ledger.CheckpointID{Timeline: 1, Step: 7}, ss[:1]); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if kept, err := a.Keep(true); !kept || err != nil {
			t.Errorf("kept: %v, %v", kept, err)
		}
	}
	got, err := d.Load(2, ledger.CheckpointID{})
	if err != nil || !reflect.DeepEqual(got, ss) {
		t.Errorf("read other sections than were written: %v", err)
	}
	if _, err := os.Stat(filepath.Join(d.Path, leftBehind, "gen-1-7.shard-2.db")); err != nil {
		t.Errorf("the cut of an older job of this name: %v", err)
	}
	// It stays whatever is dropped later, and counts as a checkpoint for tools.
	var led ledger.State
	led.Keep = 1
	for i, x := range []ledger.Decision{{Kind: ledger.Begin, Timeline: 1}, {Kind: ledger.Checkpoint, Timeline: 1, Step: 5}, {Kind: ledger.Checkpoint, Timeline: 1, Step: 10}} {
		x.N = uint64(i + 1)
		led.Apply(&x)
	}
	kept := led.Kept()
	if err := d.Drop(2, &kept); err != nil {
		t.Error(err)
	}
	files, err := Find(d.Path)
	if err != nil || len(files) != 2 || files[0].Cut != (ledger.CheckpointID{}) || files[0].Verify() != nil {
		t.Errorf("found %+v, %v", files, err)
	}
}

// TestArrivals: what did not become a job's is found when it is old, and removed with
// its folder.
func TestArrivals(t *testing.T) {
	root := t.TempDir()
	a := Arrival{Dir: Dir{Path: filepath.Join(root, "job")}, Shard: 3, Digest: "abc"}
	if err := a.Put(1, []byte("x")); err != nil {
		t.Fatal(err)
	}
	if young, err := Arrivals(root, time.Hour); err != nil || len(young) > 0 {
		t.Errorf("%v, %v", young, err)
	}
	old := time.Now().Add(-2 * time.Hour)
	if err := os.Chtimes(a.Name(), old, old); err != nil {
		t.Fatal(err)
	}
	all, err := Arrivals(root, time.Hour)
	if err != nil || !reflect.DeepEqual(all, []Arrival{a}) {
		t.Fatalf("%v, %v, want %v", all, err, a)
	}
	if err := all[0].Remove(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(a.Dir.Path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the folder is still there: %v", err)
	}
}

// TestDamagedStream: the error names what is lost.
func TestDamagedStream(t *testing.T) {
	b := streamOf(t, 2, many(1000, 3))
	b[len(b)/2] ^= 1
	file := filepath.Join(t.TempDir(), "cut")
	if err := os.WriteFile(file, b, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := readCheckpoint(file); !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), `section "params"`) {
		t.Errorf("readCut: %v", err)
	}
}

// FuzzStream: whoever can send a checkpoint can seal anything.
func FuzzStream(f *testing.F) {
	whole := streamOf(f, 2, sample())
	f.Add(whole[:len(whole)-sealLen])
	f.Add(whole[:len(whole)/2])
	f.Add([]byte(mark))
	f.Add(append([]byte(mark), bytes.Repeat([]byte{0xff}, 100)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		file := filepath.Join(t.TempDir(), "cut")
		b = append(append(bytes.Clone(b), sealMagic...), streamed)
		if err := os.WriteFile(file, le.AppendUint32(b, crc32.Checksum(b, castagnoli)), 0o600); err != nil {
			t.Fatal(err)
		}
		m, ss, err := readCheckpoint(file)
		if err == nil && len(m.Sections) != len(ss) {
			t.Errorf("%d sections, %+v", len(ss), m)
		}
	})
}
