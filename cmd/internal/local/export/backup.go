package export

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"path"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/internal/core/ledger"
	"tributary/job/plan"
)

// A backup is a tar file of a job's folder on a server that has all shards. Its entries have this order:
//
//	JOB/submitted.json       the job's record
//	JOB/decisions.jsonl      one line with the state of the job's ledger, which names the checkpoint
//	JOB/shard-K.job          for each shard, its marker file
//	JOB/gen-T-S.shard-K.db   and its part of the checkpoint
//	JOB/backup.json          the size and SHA-256 of each entry above
const (
	LabelFile     = "submitted.json" // LabelFile names the submission of a job's folder.
	decisionsFile = "decisions.jsonl"
	manifestFile  = "backup.json"

	backupFormat = 1
)

// label is the content of LabelFile.
type label struct {
	Backup int             `json:"backup"` // the backup's format version; a server drops it when it rewrites the file
	Record json.RawMessage `json:"record"`
}

// entry describes a file of a backup in its manifest.
type entry struct {
	Name   string `json:"name"`
	Size   int64  `json:"size"`
	SHA256 string `json:"sha256"`
}

// Backup writes checkpoint c to w as a backup. record is the job's record as the store has it.
func Backup(ctx context.Context, c *admin.Checkpoint, record []byte, w io.Writer) error {
	name := c.Record.Name
	if c.Plan.Privacy != nil && !c.State.Finished && !c.State.Halted && (!c.State.AtStop() || c.State.Moving) {
		return fmt.Errorf("job %q is private and running, and a backup would not count the budget that it spends from now on: run tributary stop %[1]s first", name)
	}
	stored, err := plan.Compiler{}.Decode(record)
	if err != nil {
		return err
	}
	out := &counter{w: w, what: "reading the checkpoint", progress: c.Progress}
	for _, f := range c.Files {
		out.total += f.Size
	}
	b := &backupWriter{tar: tar.NewWriter(out), job: name}
	b.addBytes(LabelFile, fmt.Appendf(nil, `{"backup":%d,"record":%s}`+"\n", backupFormat, record))
	b.addBytes(decisionsFile, append(portable(*c.State).Encode(), '\n'))
	for k, f := range c.Files {
		b.addBytes(checkpoint.MarkerName(k), stored.Origin)
		b.add(checkpoint.FileName(ledger.Part{Cut: c.State.Newest(), Shard: k}), f.Size, func(w io.Writer) error { return c.Copy(ctx, k, w) })
	}
	manifest, _ := json.Marshal(b.entries) // No field can fail to encode.
	if b.addBytes(manifestFile, manifest); b.err != nil {
		return b.err
	}
	return b.tar.Close()
}

// portable returns a job's state in a form that any cluster can restore. It keeps only the latest checkpoint. It drops
// the workers and resets the decision number: their fencing tokens may exceed those that the new cluster will issue.
func portable(s ledger.State) *ledger.Record {
	s.N, s.RestoredAt, s.Cuts, s.Left = 1, 0, []ledger.CheckpointID{s.Newest()}, nil
	s.Extra = ledger.ExtraCheckpoint{}
	s.Fallback, s.Copied = ledger.Fallback{}, ledger.Copied{}
	s.Ranks, s.Since, s.Out, s.Counted, s.Closed = nil, nil, nil, nil, nil
	s.Open, s.Round = false, nil // Otherwise a restore would charge the unfinished round to the privacy budget.
	return &ledger.Record{State: s}
}

// backupWriter adds files to a backup until the first error.
type backupWriter struct {
	tar     *tar.Writer
	job     string
	entries []entry
	err     error
}

func (b *backupWriter) add(name string, size int64, write func(io.Writer) error) {
	name, sum := path.Join(b.job, name), sha256.New()
	if b.err == nil {
		b.err = b.tar.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o644, ModTime: time.Now().Truncate(time.Second)})
	}
	if b.err == nil {
		b.err = write(io.MultiWriter(b.tar, sum))
	}
	b.entries = append(b.entries, entry{name, size, hex.EncodeToString(sum.Sum(nil))})
}

func (b *backupWriter) addBytes(name string, data []byte) {
	b.add(name, int64(len(data)), func(w io.Writer) error { _, err := w.Write(data); return err })
}
