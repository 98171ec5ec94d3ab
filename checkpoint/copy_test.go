package checkpoint

import (
	"bytes"
	"errors"
	"io"
	"os"
	"testing"

	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
)

var copied = ledger.Part{Cut: ledger.CheckpointID{Timeline: 1, Step: 5}, Shard: 2}

// original is the file of a part, as its server hands it out.
func original(t testing.TB, job string, p ledger.Part) []byte {
	d := Dir{Path: t.TempDir(), Job: []byte(job)}
	err := errors.Join(d.Mark(p.Shard), d.Save(p.Shard, p.Cut, []snapshot.Section{{Name: "rank/0", Raw: []byte("state")}}))
	b, size, rerr := d.ReadAt(p, make([]byte, PieceLen), 0)
	if err != nil || rerr != nil || int64(len(b)) != size {
		t.Fatal(err, rerr, size)
	}
	for _, at := range []int64{-1, size + 1} {
		if _, _, err := d.ReadAt(p, make([]byte, 1), at); err == nil {
			t.Errorf("read at %d of %d", at, size)
		}
	}
	return b
}

// A copy is taken if it is the file, and else leaves nothing behind.
func FuzzReceive(f *testing.F) {
	whole := original(f, `"ours"`, copied)
	flipped := bytes.Clone(whole)
	flipped[len(whole)/2] ^= 1
	for _, b := range [][]byte{whole, flipped, whole[1:], whole[:len(whole)-1], nil, original(f, `"theirs"`, copied), original(f, `"ours"`, ledger.Part{Cut: copied.Cut})} {
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		d := Dir{Path: t.TempDir(), Job: []byte(`"ours"`)}
		seal, err := d.Receive(copied, func(w io.WriterAt) error { _, err := w.WriteAt(b, 0); return err })
		if !bytes.Equal(b, whole) {
			if left, _ := os.ReadDir(d.Path); !errors.Is(err, ErrCorrupt) || len(left) != 1 {
				t.Errorf("%v, and the folder has %v", err, left)
			}
			return
		}
		listed := map[ledger.Part]uint32{}
		_, lerr := d.Load(copied.Shard, copied.Cut)
		if err := errors.Join(err, lerr, d.List(func(ledger.CheckpointID) bool { return true }, func(p ledger.Part, seal uint32) { listed[p] = seal })); err != nil || seal == 0 || listed[copied] != seal {
			t.Errorf("%v; seal %x, listed %v", err, seal, listed)
		}
	})
}
