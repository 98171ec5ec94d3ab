package checkpoint

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"slices"
	"testing"

	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
	"tributary/layout"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// The folder of a job that has checkpoints may be the mount point of a missing disk.
func TestUploadClaimsAFolderOnlyForAFreshJob(t *testing.T) {
	a := Arrival{Dir: Dir{Path: t.TempDir(), Job: []byte(aJob)}, Shard: 2, Digest: "abc"}
	must(t, a.Put(0, streamOf(t, 2, sample())))
	if kept, err := a.Keep(false); kept || err != nil || a.Dir.Serves(2) {
		t.Fatalf("the upload has claimed the folder: %v, %v", kept, err)
	}
	must(t, a.Dir.Mark(2))
	if kept, err := a.Keep(false); !kept || err != nil {
		t.Errorf("in the shard's own folder: %v, %v", kept, err)
	}
}

func TestMissingUploadIsNoError(t *testing.T) {
	if kept, err := (Arrival{Dir: Dir{Path: t.TempDir()}}).Keep(true); kept || err != nil {
		t.Errorf("got %v, %v", kept, err)
	}
}

// Users may clear left-behind, so a copy is there exactly while the job has abandoned its checkpoint.
func TestCopyFollowsItsCheckpointToLeftBehindAndBack(t *testing.T) {
	d, id, name := saved(t, sample())
	abandoned := &ledger.Kept{Timeline: 2, Cuts: []ledger.CheckpointID{{Timeline: 2, Step: 5}}, Left: []ledger.CheckpointID{id}}
	forgotten := &ledger.Kept{Timeline: 2, Cuts: abandoned.Cuts}
	retained := &ledger.Kept{Timeline: 3, Cuts: []ledger.CheckpointID{id}}
	for i, c := range []struct {
		kept *ledger.Kept
		want string
	}{{abandoned, d.left(name)}, {forgotten, d.left(name)}, {retained, name}} {
		must(t, d.DropCopies(c.kept, func(int) bool { return false }))
		if _, err := os.Stat(c.want); err != nil {
			t.Fatalf("after call %d: %v", i, err)
		}
	}
}

func TestListNamesOnlyWantedCheckpoints(t *testing.T) {
	d, id, _ := saved(t, sample())
	must(t, d.Mark(0), d.Save(2, ledger.CheckpointID{Timeline: 1, Step: 30}, sample()))
	var got []ledger.Part
	must(t, d.List(func(x ledger.CheckpointID) bool { return x.Step <= id.Step }, func(p ledger.Part, _ uint32) { got = append(got, p) }))
	if !slices.Equal(got, []ledger.Part{{Cut: id, Shard: 2}}) {
		t.Errorf("got %v", got)
	}
}

func TestFileWithoutASealHasNoChecksum(t *testing.T) {
	if h := holdBytes(t, bytes.Repeat([]byte{1}, 100)); h.Seal != 0 {
		t.Errorf("got %x", h.Seal)
	}
}

func TestRecordOfAnotherReleaseKeepsItsCheckpoints(t *testing.T) {
	d, id, _ := saved(t, sample())
	d.Job, d.SameJob = []byte(`{"in":"other words"}`), func(_, _ []byte) bool { return true }
	_, err := serving(t, d, 2).Load(2, id)
	must(t, err)
}

// Another writer marks the folder between the first look of Mark and its lock.
func TestSecondMarkKeepsTheFirstWritersFile(t *testing.T) {
	d, _, name := saved(t, sample())
	looks := 0
	d.Job, d.SameJob = []byte("{}"), func(_, _ []byte) bool { looks++; return looks > 1 }
	must(t, d.Mark(2))
	_, err := os.Stat(name)
	must(t, err)
}

func TestUnreadableMarkerMovesNoCheckpoint(t *testing.T) {
	d, _, name := saved(t, sample())
	must(t, os.Remove(d.mark(2)), os.Mkdir(d.mark(2), 0o755))
	if d.Mark(2) == nil {
		t.Error("the folder is claimed")
	}
	_, err := os.Stat(name)
	must(t, err)
}

func TestMakeRoomReportsWhatStays(t *testing.T) {
	d, _, _ := saved(t, sample())
	if d.MakeRoom("earlier", leftBehind) == nil { // A folder cannot move into itself.
		t.Error("a failed move is no error")
	}
}

func TestUploadedCheckpointCanBeHeld(t *testing.T) {
	d := Dir{Path: t.TempDir()}
	must(t, os.WriteFile(d.file(2, ledger.CheckpointID{}), streamOf(t, 2, sample()), 0o600))
	h, err := d.Hold(ledger.Part{Shard: 2})
	must(t, err)
	defer h.Close()
	if entries, err := h.Verify(nil); err != nil || len(entries) != len(sample()) {
		t.Errorf("got %v, %v", entries, err)
	}
}

func TestSafetensorsRefusesOtherLengths(t *testing.T) {
	l := someLayout(t)
	if _, err := Safetensors(l, make([]float32, l.P-1), nil); err == nil {
		t.Error("a model is written without its last parameter")
	}
	head := map[string]json.RawMessage{"w": []byte(`{"dtype":"F32","shape":[2,3],"data_offsets":[0,48]}`)}
	if _, err := findTensor(head, io.NewSectionReader(nil, 0, 100), &l.Tensors[0]); err == nil {
		t.Error("six values are read from 48 bytes")
	}
}

func TestDecodeRefusesWhatNoChecksumCovers(t *testing.T) {
	newer, fewer := Encode(sample()), Encode(sample())
	newer[len(magic)-1]++
	fewer[len(magic)]--
	for name, c := range map[string]struct {
		bytes []byte
		want  error
	}{
		"a newer format":   {newer, ErrNewer},
		"too low a count":  {fewer, ErrCorrupt},
		"a reversed range": {Encode([]snapshot.Section{{Range: layout.Range{Lo: 2, Hi: 1}}}), ErrCorrupt},
	} {
		if _, err := Decode(c.bytes); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}
