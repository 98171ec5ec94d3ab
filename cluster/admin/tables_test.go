package admin_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/server/store"
	"tributary/job"
)

// Tables that a server of 1 GB cannot hold are refused, at submission and in an amendment.
func TestTablesMustFitTheServers(t *testing.T) {
	a := authority.NewMemory(nil)
	lease := strings.TrimSuffix(protocol.OwnVersions().String(), "}") + `,"memory":1000000000}`
	if _, err := a.Lease(t.Context(), "node.ps-1", []byte(lease), time.Hour); err != nil {
		t.Fatal(err)
	}
	with := func(memory job.Bytes) *job.Record {
		s := job.Default()
		s.Model, s.Data.Name = job.Model{Kind: "tensors"}, "none"
		s.Embeddings, s.EmbeddingMemory = map[string]job.Embedding{"user": {Dim: 16}}, memory
		return job.NewRecord(s, nil)
	}
	_, submitErr := admin.Submit(t.Context(), a, with(850<<20)) // The rows alone would fit, but not their checkpoint copies.
	if _, err := admin.Submit(t.Context(), a, with(100<<20)); err != nil {
		t.Fatal(err)
	}
	_, _, amendErr := admin.Amend(t.Context(), a, with(850<<20))
	for _, err := range []error{submitErr, amendErr} {
		if !errors.Is(err, admin.ErrMemory) || !strings.Contains(err.Error(), "ps-1 has 1.0 GB: lower `embedding_memory`, which is 850MiB") {
			t.Errorf("got %v", err)
		}
	}
	if _, was, err := admin.Amend(t.Context(), a, with(500<<20)); err != nil || was.EmbeddingMemory != 100<<20 {
		t.Errorf("a limit that fits: got %v, and the earlier job %+v", err, was)
	}
}

func TestAgesStartAtTheFastestRank(t *testing.T) {
	with := func(expire uint64) *job.Record {
		s := job.Default()
		s.Model, s.Data.Name, s.Staleness = job.Model{Kind: "tensors"}, "none", -1
		s.Embeddings = map[string]job.Embedding{"user": {Dim: 16, Expire: expire}}
		return job.NewRecord(s, nil)
	}
	a, old := authority.NewMemory(nil), with(0)
	old.RowSteps = false // as release 0.2.0 submitted it
	encoded, encodeErr := old.Encode()
	decided := ledger.Record{Last: &ledger.Decision{N: 1, Kind: ledger.Checkpoint, Timeline: 1, Step: 50, Behind: 38}}
	_, storeErr := a.Batch(t.Context(), []authority.Op{
		{Key: admin.JobKey(old.Name), Value: encoded},
		{Key: store.RecordKey(old.Name), Value: decided.Encode()},
	})
	made, _, amendErr := admin.AmendOffline(t.Context(), a, with(5))
	amended, readErr := admin.Job(t.Context(), a, old.Name)
	if err := errors.Join(encodeErr, storeErr, amendErr, readErr); err != nil {
		t.Fatal(err)
	}
	got, want := amended.Amendment.ExpireFrom["user"], uint64(50*old.Spec.RankCount())
	if made != 12 || got != want {
		t.Errorf("%d steps are made and ages count from update %d, want 12 and %d", made, got, want)
	}
}
