package node

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"tributary/checkpoint"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/snapshot"
	"tributary/internal/server/ctl"
	"tributary/internal/test/bubble"
	"tributary/job/plan"
)

// TestHeldFiles: a removed file stays readable while its reader sends requests, and is closed a minute after the last.
func TestHeldFiles(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, err := NewNode(Options{Name: "ps", Compiler: plan.Compiler{}})
		if err != nil {
			t.Fatal(err)
		}
		run := &jobRun{node: n, dir: t.TempDir(), pipe: &protocol.Plan{}, rec: &protocol.Job{Submission: 1, Origin: []byte("{}")}}
		n.jobs["j"] = run
		q := ctl.FileRequest{Reader: "r", Job: "j", Submission: 1, Part: ledger.Part{Cut: ledger.CheckpointID{Timeline: 1, Step: 5}}}
		read := func() error {
			req, _ := json.Marshal(q)
			if files, err := n.fileHold(req); err == nil && len(files.([]ctl.HeldFile)) == 1 {
				q.Seal = files.([]ctl.HeldFile)[0].Seal
				req, _ = json.Marshal(q)
			}
			_, err := n.fileRead(req)
			return err
		}
		for _, err := range []error{run.folder().Mark(0), run.folder().Save(0, q.Cut, []snapshot.Section{{Name: "x", Raw: []byte{1}}}), read(),
			os.Remove(filepath.Join(run.dir, checkpoint.FileName(q.Part)))} {
			if err != nil {
				t.Fatal(err)
			}
		}
		for range 3 {
			if time.Sleep(ctl.HoldTime - time.Second); read() != nil {
				t.Fatal("the file was closed while it was read:", read())
			}
		}
		if time.Sleep(ctl.HoldTime + time.Second); read() == nil {
			t.Error("the file stays open without requests")
		}
		n.readers.release(func(string) bool { return true })
	})
}
