package worker

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"
	"golang.org/x/text/encoding/unicode"
)

// Stored rollouts are read in every format of tables, and a CSV file keeps the digest of its bytes.
func TestStoredMovesInEveryFormat(t *testing.T) {
	names := []string{"action", "reward", "terminated", "truncated"}
	for i := range 8 {
		names = append(names, fmt.Sprintf("%sobservation_%d", []string{"", "next_"}[i/4], i%4))
	}
	header, schema := strings.Join(names, ",")+"\n", parquet.Group{}
	for _, name := range names {
		schema[name] = parquet.Leaf(parquet.FloatType)
	}
	var columns, zipped bytes.Buffer
	w := parquet.NewWriter(&columns, parquet.NewSchema("moves", schema))
	var rows, lines []string
	for i := range 4 {
		move, cells, members := map[string]any{}, []string(nil), []string(nil)
		for k, name := range names {
			x := float32(i*k) / 10
			if k < 4 {
				x = float32((i + k) % 2)
			}
			move[name], cells, members = x, append(cells, fmt.Sprint(x)), append(members, fmt.Sprintf("%q: %v", name, x))
		}
		rows, lines = append(rows, strings.Join(cells, ",")+"\n"), append(lines, "{"+strings.Join(members, ", ")+"}\n")
		if err := w.Write(move); err != nil {
			t.Fatal(err)
		}
	}
	text, z := header+strings.Join(rows, ""), gzip.NewWriter(&zipped)
	_, zipErr := z.Write([]byte(text))
	wide, wideErr := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	if err := errors.Join(zipErr, wideErr, z.Close(), w.Close()); err != nil {
		t.Fatal(err)
	}
	read := func(content string) *Task {
		path := filepath.Join(t.TempDir(), "moves")
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		task, err := NewTask(objectiveJob(t, "cloning", "data.name=digits", "world={name: cartpole, games: 2, steps: 16, epochs: 1}", "world.stored="+path))
		if err != nil {
			t.Fatal(err)
		}
		return task
	}
	want := read(text)
	if digest := fmt.Sprintf("%x", sha256.Sum256([]byte(text))); want.Digest != digest || len(want.stored) != 4 {
		t.Errorf("%d moves with the digest %s, want 4 with %s", len(want.stored), want.Digest, digest)
	}
	for name, content := range map[string]string{
		"gzip": zipped.String(), "UTF-16": wide, "JSON": strings.Join(lines, ""), "Parquet": columns.String(), "concatenated": header + strings.Join(rows, header),
	} {
		if got := read(content); !reflect.DeepEqual(got.stored, want.stored) {
			t.Errorf("%s: %v, want %v", name, got.stored, want.stored)
		}
	}
}
