package metrics

import (
	"os"
	"path/filepath"
	"testing"

	"tributary/internal/core/ledger"
)

func TestReadProgress(t *testing.T) {
	line := func(d ledger.Decision) string { return string(d.Encode()) + "\n" }
	cut, view := line(ledger.Decision{N: 7, Kind: ledger.Checkpoint, Timeline: 2, Step: 30}), line(ledger.Decision{N: 8, Kind: ledger.View, Timeline: 3})
	missed := string((&ledger.Record{State: ledger.State{N: 7, Timeline: 2, Left: []ledger.CheckpointID{{Timeline: 1, Step: 50}}}}).Encode()) + "\n"
	for text, want := range map[string]ledger.Progress{
		"":                    {},
		cut + view:            {Decision: 8, Timeline: 3, Step: 30},
		cut + view[:9]:        {Decision: 7, Timeline: 2, Step: 30},
		missed + view:         {Decision: 8, Timeline: 3, Step: 50},
		cut + "\x00\n" + view: {Decision: 8, Timeline: 3, Step: 30},
	} {
		dir := t.TempDir()
		noError(t, os.WriteFile(filepath.Join(dir, DecisionsFile), []byte(text), 0o600))
		if got := ReadProgress(dir); got != want {
			t.Errorf("%q: %+v, want %+v", text, got, want)
		}
	}
}
