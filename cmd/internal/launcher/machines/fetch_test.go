package machines

import (
	"fmt"
	"slices"
	"testing"

	"tributary/cmd/internal/launcher/localrun"
	"tributary/internal/core/ledger"
)

func TestWhatAWaitingReplacementFetches(t *testing.T) {
	filesAt := func(step uint64) []JobFiles {
		id := ledger.CheckpointID{Timeline: 1, Step: step}
		return []JobFiles{{SeenJob: SeenJob{Name: "fit", Progress: ledger.Progress{Step: step}, Step: step},
			Backup: LocalBackup{Job: "fit", Checkpoint: id, Step: step}}}
	}
	for name, c := range map[string]struct {
		place  int
		change func(old, taker *State)
		want   []uint64 // the steps of the backups; 0 stands for the decisions
	}{
		"it has nothing":             {1, func(_, _ *State) {}, []uint64{8}},
		"its backup is older":        {1, func(_, taker *State) { taker.Stock.Jobs = filesAt(4) }, []uint64{0, 8}},
		"its backup is as new":       {1, func(_, taker *State) { taker.Stock.Jobs = filesAt(8) }, nil},
		"it is the last keeper":      {MostKeepers - 1, func(_, _ *State) {}, []uint64{8}},
		"it comes after the keepers": {MostKeepers, func(_, _ *State) {}, nil},
		"its folder is shared":       {1, func(_, taker *State) { taker.Stock.Takes = false }, nil},
		"it has got SIGTERM":         {1, func(_, taker *State) { taker.Notice = true }, nil},
		"its side gives way":         {1, func(_, taker *State) { taker.GivesWayTo.Host = "x" }, nil},
		"the job is private":         {1, func(old, _ *State) { old.Stock.Jobs[0].Private = true }, nil},
		"the files have another run": {1, func(old, _ *State) { old.Stock.Run++ }, nil},
		"two machines have backups":  {2, func(_, _ *State) {}, []uint64{8, 4}},
		"only a request is new": {1, func(old, taker *State) {
			old.Stock.Jobs[0].Request, taker.Stock.Jobs = localrun.Request{Job: "fit", Time: 1}, filesAt(12)
		}, []uint64{0}},
		"it has withdrawn that request": {1, func(old, taker *State) {
			old.Stock.Jobs[0].Request, taker.Stock.Jobs = localrun.Request{Job: "fit", Time: 1, CopiedFrom: taker.Host}, filesAt(8)
			taker.Holds.Term, old.Notice = 1, true
		}, nil},
		"the job has gone back": {1, func(old, _ *State) {
			old.Stock.Jobs[0].Left = []ledger.CheckpointID{old.Stock.Jobs[0].Backup.Checkpoint}
		}, nil},
	} {
		v := make(View, MostKeepers+2)
		for place := range c.place + 1 {
			v[place] = State{Phase: Meeting, Process: Process{Host: fmt.Sprint("h", place)}, Files: Files{Stock: Stock{Run: 5, Takes: true}}}
		}
		v[0].Stock.Jobs = filesAt(8)
		if c.place == 2 {
			v[1].Stock.Jobs = filesAt(4)
		}
		c.change(&v[0], &v[c.place])
		var got []uint64
		for _, f := range (Status{View: v}).Fetches(c.place) {
			got = append(got, f.Backup.Step)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: it fetches %v, want %v", name, got, c.want)
		}
	}
}
