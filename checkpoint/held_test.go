package checkpoint

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/internal/core/ledger"
)

// holdBytes holds a file with the given content as the part `copied` of the job "ours", and then removes the file.
func holdBytes(t *testing.T, content []byte) *Held {
	t.Helper()
	d := Dir{Path: t.TempDir(), Job: []byte(`"ours"`)}
	if _, err := d.Hold(copied); !errors.Is(err, os.ErrNotExist) {
		t.Fatalf("holding a missing file: %v", err)
	}
	name := filepath.Join(d.Path, FileName(copied))
	if err := os.WriteFile(name, content, 0o600); err != nil {
		t.Fatal(err)
	}
	h, err := d.Hold(copied)
	if err = errors.Join(err, os.Remove(name)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(h.Close)
	return h
}

func TestHeldFileOutlivesItsName(t *testing.T) {
	content := original(t, `"ours"`, copied)
	h := holdBytes(t, content)
	if entries, err := h.Verify(nil); err != nil || len(entries) != 1 || entries[0].Name != "rank/0" {
		t.Fatalf("the entries are %v: %v", entries, err)
	}
	if h.Size != int64(len(content)) || h.Seal == holdBytes(t, original(t, `"theirs"`, copied)).Seal {
		t.Errorf("the size is %d of %d, or another file has the seal %x too", h.Size, len(content), h.Seal)
	}
	for i, want := range map[int]string{-1: "", 0: "state", 1: ""} {
		if s, err := h.Section(i); string(s.Raw) != want || (err != nil) != (want == "") {
			t.Errorf("section %d is %q: %v", i, s.Raw, err)
		}
	}
	for at, want := range map[int64][]byte{-1: nil, 0: content, 7: content[7:], h.Size: {}, h.Size + 1: nil} {
		if got, err := h.Piece(at); !bytes.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("the piece at %d has %d bytes, want %d: %v", at, len(got), len(want), err)
		}
	}
}

func TestHeldFileIsVerified(t *testing.T) {
	whole := original(t, `"ours"`, copied)
	flipped := bytes.Clone(whole)
	flipped[len(whole)/2] ^= 1
	for name, content := range map[string][]byte{
		"a flipped bit": flipped,
		"a missing end": whole[:len(whole)-1],
		"another job":   original(t, `"theirs"`, copied),
		"another shard": original(t, `"ours"`, ledger.Part{Cut: copied.Cut}),
		"another step":  original(t, `"ours"`, ledger.Part{Cut: ledger.CheckpointID{Timeline: 1, Step: 6}, Shard: 2}),
	} {
		if _, err := holdBytes(t, content).Verify(nil); err == nil || !strings.Contains(err.Error(), FileName(copied)) {
			t.Errorf("%s: got %v, want an error that names the file", name, err)
		}
	}
}
