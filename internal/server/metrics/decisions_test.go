package metrics

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/internal/core/ledger"
)

// decisions.jsonl stays complete, whenever the coordinator ends: at most the newest decision is
// missing, or half written.
func TestDecisionsFile(t *testing.T) {
	ds := make([]*ledger.Decision, 9)
	for i := range ds {
		ds[i] = &ledger.Decision{N: uint64(i + 1), Kind: ledger.Close, Step: uint64(i), Nonce: 5, Reason: strings.Repeat("long", 3000*(i%3))}
	}
	written := func(n int) (text string) {
		for _, d := range ds[:n] {
			text += string(d.Encode()) + "\n"
		}
		return text
	}
	half := written(6)[:len(written(6))-7]
	for what, c := range map[string]struct {
		before string
		newest int // in the record; 0: there is none
		want   string
	}{
		"whole":                       {written(5), 5, written(5)},
		"the newest is missing":       {written(4), 5, written(5)},
		"half of the newest":          {half, 6, written(6)},
		"half, and the record lacks":  {half, 5, written(5)},
		"the store was restored":      {written(8), 5, written(5)},
		"its end is missing":          {strings.TrimSuffix(written(5), "\n"), 5, written(5)},
		"of a job that was withdrawn": {written(4), 0, ""},
		"rubbish":                     {"\x00\n\n{}", 1, written(1)},
		"lost":                        {"", 3, string(record(ds[2]).Encode()) + "\n"},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, DecisionsFile), []byte(c.before), 0o600); err != nil {
			t.Fatal(err)
		}
		var rec *ledger.Record
		if c.newest > 0 {
			rec = record(ds[c.newest-1])
		}
		f := &Journal{Dir: dir}
		if err := f.Add(rec); err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		for _, d := range ds[:min(c.newest+1, len(ds))] { // known ones are not written again
			if err := f.Add(record(d)); err != nil {
				t.Fatal(err)
			}
		}
		if rec, err := ReadRecord(dir, ledger.State{}); err != nil || rec.Sum().N != uint64(c.newest+1) {
			t.Errorf("%s: it amounts to %+v, %v", what, rec, err)
		}
		got, err := os.ReadFile(filepath.Join(dir, DecisionsFile))
		if want := c.want + string(ds[c.newest].Encode()) + "\n"; err != nil || string(got) != want {
			t.Errorf("%s: the file has %d bytes, want %d: %.200s", what, len(got), len(want), got)
		}
		if _, err := ReadDecisions(dir); (err == nil) != (what != "lost") {
			t.Errorf("%s: read again: %v", what, err)
		}
	}
}

func record(d *ledger.Decision) *ledger.Record {
	return &ledger.Record{State: ledger.State{N: d.N - 1}, Last: d}
}

// What the disk does not take is written later.
func TestDecisionsWait(t *testing.T) {
	j := &Journal{Dir: t.TempDir()}
	name := filepath.Join(j.Dir, DecisionsFile)
	if _, err := os.Stat("/dev/full"); err != nil {
		t.Skip("NOT RUN: no /dev/full")
	}
	noError(t, os.Symlink("/dev/full", name))
	if j.Add(record(&ledger.Decision{N: 1, Kind: ledger.View})) == nil {
		t.Fatal("it was written")
	}
	noError(t, os.Remove(name))
	noError(t, j.Add(record(&ledger.Decision{N: 2, Kind: ledger.Begin})))
	if ds, err := ReadDecisions(j.Dir); err != nil || len(ds) != 2 {
		t.Errorf("%d decisions, %v", len(ds), err)
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
