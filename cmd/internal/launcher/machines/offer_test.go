package machines

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"tributary/checkpoint"
	"tributary/cmd/internal/local/export"
	"tributary/internal/core/ledger"
	"tributary/job"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// writeJob gives a place one shard's checkpoint file of a submission. The shard's number is the place.
func writeJob(t *testing.T, f Folder, submission job.SubmissionID) {
	spec := job.Default()
	spec.Name = "fit"
	record, err := (&job.Record{Name: "fit", Spec: spec, Submission: submission, Owners: []string{"ps-1"}, Coordinator: "ps-1"}).Encode()
	must(t, err)
	dir := checkpoint.Dir{Path: f.Job("fit"), Job: record}
	must(t, dir.Mark(f.Place))
	must(t, dir.Save(f.Place, ledger.CheckpointID{Timeline: 1, Step: 10}, nil))
	must(t, os.WriteFile(filepath.Join(dir.Path, export.LabelFile), []byte(`{"record":`+string(record)+`}`), 0o600))
}

func TestServerGetsTheFilesThatNoOtherOffers(t *testing.T) {
	const own, earlier, served, absent, otherSubmission, otherRun = 0, 1, 2, 3, 4, 5
	dir, v := t.TempDir(), slices.Repeat(View{{Phase: Training}}, 6)
	v[absent] = State{}
	for place, submission := range map[int]job.SubmissionID{earlier: 7, served: 7, absent: 7, otherSubmission: 5, otherRun: 9} {
		writeJob(t, Folder{dir, place}, submission)
	}
	must(t, Folder{dir, otherRun}.Write(Note{Plan: Plan{Run: 2}}))
	for _, place := range []int{served, absent} {
		locks := Folder{dir, place}.Locks()
		must(t, locks.Take())
		defer locks.Release()
	}
	f := Folder{dir, own}
	must(t, f.InheritJobs(v))
	must(t, f.OfferFiles(v))
	var shards []int
	offered := checkpoint.Dir{Path: f.Job("fit"), Job: []byte("any"), SameJob: func(_, _ []byte) bool { return true }}
	must(t, offered.List(func(ledger.CheckpointID) bool { return true }, func(p ledger.Part, _ uint32) { shards = append(shards, p.Shard) }))
	if want := []int{earlier, absent}; !slices.Equal(shards, want) {
		t.Errorf("the server offers the shards %v, want %v", shards, want)
	}
}
