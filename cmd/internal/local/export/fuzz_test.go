package export

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
	"tributary/internal/core/table"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
)

func tableJob(f testing.TB) *job.Record {
	spec, err := jobfile.Parse([]byte("{name: j, shards: 1, model: {kind: tensors, tensors: [{name: w, shape: [1]}]}, embeddings: {t: {dim: 1}}}"))
	if err != nil {
		f.Fatal(err)
	}
	return job.NewRecord(spec, nil)
}

// FuzzBackup: no input makes the reader panic, or write outside its folder.
func FuzzBackup(f *testing.F) {
	var seed bytes.Buffer
	record, _ := tableJob(f).Encode()
	b, id := &backupWriter{tar: tar.NewWriter(&seed), job: "j"}, ledger.CheckpointID{Timeline: 1, Step: 1}
	b.addBytes(LabelFile, fmt.Appendf(nil, `{"backup":1,"record":%s}`, record))
	b.addBytes(decisionsFile, portable(ledger.State{Cuts: []ledger.CheckpointID{id}}).Encode())
	b.addBytes(checkpoint.MarkerName(0), record)
	b.addBytes(checkpoint.FileName(ledger.Part{Cut: id}), []byte("x"))
	manifest, _ := json.Marshal(b.entries)
	if b.addBytes(manifestFile, manifest); b.err != nil || b.tar.Close() != nil {
		f.Fatal(b.err)
	}
	f.Add(seed.Bytes())
	f.Fuzz(func(t *testing.T, data []byte) {
		outer := t.TempDir()
		r, err := OpenBackup(bytes.NewReader(data), func(string) {})
		if dir := filepath.Join(outer, "job"); err == nil && os.Mkdir(dir, 0o700) == nil {
			err = r.Unpack(dir)
		}
		if entries, _ := os.ReadDir(outer); len(entries) > 1 || err != nil && bytes.Equal(data, seed.Bytes()) {
			t.Errorf("%d entries, and the error %v", len(entries), err)
		}
	})
}

// FuzzInitial: no model file makes a submitter panic, and rows that it accepts are sections that a shard accepts.
func FuzzInitial(f *testing.F) {
	head, size, _ := checkpoint.SafetensorsHeaderOf([]checkpoint.Tensor{{Name: "t.ids", Type: "I64", Shape: []int{1}},
		{Name: "t.rows", Type: "F16", Shape: []int{1, 1}}, {Name: "w", Type: "F32", Shape: []int{1}}}, nil)
	f.Add(append(head, make([]byte, size)...))
	p, err := plan.Compile(tableJob(f))
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var in Initial
		var first admin.First
		defer in.Close()
		p.Spec.Model.Init = filepath.Join(t.TempDir(), "model")
		if os.WriteFile(p.Spec.Model.Init, data, 0o600) != nil || in.AddFile(&first, p) != nil {
			return
		}
		for chunk := range p.Layout.Chunks() {
			_ = first.Rows(chunk, func(s *snapshot.Section) error { // It fails for a NaN.
				if _, err := (table.Selection{}).From(p.Tables(), s); err != nil {
					t.Error(err)
				}
				return nil
			})
		}
	})
}
