package recovery

import (
	"slices"
	"testing"

	"tributary/cluster/admin"
	"tributary/cmd/internal/launcher/machines"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/server/restore"
	"tributary/job"
)

// The job went back from step 30 to step 20, and trained up to step 50. Only the second server knows that.
func TestRestoreTakesOnlyLocalBackupsOfTheHistory(t *testing.T) {
	rec := job.NewRecord(job.Default(), nil)
	record, err := rec.Encode()
	if err != nil {
		t.Fatal(err)
	}
	id := func(timeline, step uint64) ledger.CheckpointID {
		return ledger.CheckpointID{Timeline: timeline, Step: step}
	}
	backup := func(c ledger.CheckpointID) machines.LocalBackup {
		return machines.LocalBackup{Job: "j", Submission: rec.SubmissionID(), Checkpoint: c, Parts: 2}
	}
	early, abandoned, latest := id(1, 10), id(1, 30), id(2, 50)
	folders := []admin.Orphan{
		{Record: record, Holding: restore.Holding{Node: "absent", Files: []ledger.Part{{Cut: early}, {Cut: early, Shard: 1}},
			Decided: ledger.State{N: 5, Timeline: 1, Cuts: []ledger.CheckpointID{abandoned}}}},
		{Record: record, Holding: restore.Holding{Node: "present", Files: []ledger.Part{{Cut: latest}},
			Decided: ledger.State{N: 9, Timeline: 2, Cuts: []ledger.CheckpointID{latest}, Forks: []ledger.Fork{{Timeline: 2, From: id(1, 20)}}}}},
	}
	s := newSurvey(nil)
	s.add(backup(early))
	var holdings []restore.Holding
	for _, o := range folders {
		holdings = append(holdings, s.note("j", o).Holding)
	}
	foreign := backup(early)
	foreign.Submission++
	if !s.descendsFrom(backup(early)) || s.descendsFrom(backup(abandoned)) || s.descendsFrom(foreign) {
		t.Errorf("the history is %+v", s.history("j"))
	}
	restored, err := restore.Record(&protocol.Terms{Job: "j", Shards: 2, Ranks: 1, Steps: 100, Phases: 1}, holdings, 1000)
	if err != nil || restored.Base != early || !slices.Equal(restored.Left, []ledger.CheckpointID{latest}) {
		t.Fatalf("%+v, %v", restored, err)
	}
	if cutOff := id(2, 60); !restored.Abandoned(cutOff) || restored.Abandoned(early) {
		t.Errorf("the forks are %v", restored.Forks)
	}
}
