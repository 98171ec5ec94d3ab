package export

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"tributary/checkpoint"
	"tributary/internal/core/ledger"
	"tributary/internal/core/privacy"
	"tributary/internal/test/bubble"
	"tributary/job"
)

func (j finishedJob) backup(t *testing.T) ([]byte, error) {
	record, err := j.Record.Encode()
	noError(t, err)
	var out bytes.Buffer
	err = Backup(t.Context(), j.Checkpoint, record, &out)
	return out.Bytes(), err
}

func unpackInto(dir string, backup []byte) error {
	r, err := OpenBackup(bytes.NewReader(backup), func(string) {})
	if err != nil {
		return err
	}
	return r.Unpack(dir)
}

func TestBackupHasTheServersFilesAndNoOpenRound(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		j := finishJob(t, "", "checkpoint.every=2")
		j.State.Open, j.State.Round = true, &ledger.Round{Clients: []int{0}}
		dir := t.TempDir()
		backup, err := j.backup(t)
		noError(t, errors.Join(err, unpackInto(dir, backup)))
		read := func(dir, name string) []byte {
			data, err := os.ReadFile(filepath.Join(dir, name))
			noError(t, err)
			return data
		}
		for k := range 2 {
			part := ledger.Part{Cut: j.State.Newest(), Shard: k}
			for _, name := range []string{checkpoint.FileName(part), checkpoint.MarkerName(k)} {
				if !bytes.Equal(read(dir, name), read(j.folder, name)) {
					t.Errorf("%s differs from the server's file", name)
				}
			}
		}
		if record, err := JobIn(dir); err != nil || record.SubmissionID() != j.Record.SubmissionID() {
			t.Errorf("the folder has the job %+v: %v", record, err)
		}
		s, err := ledger.DecodeRecord(read(dir, decisionsFile))
		noError(t, err)
		if s.Open || s.Round != nil || s.Ranks != nil || s.N != 1 || len(s.Cuts) != 1 || s.Newest().Step != 4 {
			t.Errorf("the state is not portable: %+v", s.State)
		}
	})
}

func TestPrivateJobIsBackedUpOnlyAtRest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		j := finishJob(t, "")
		j.Plan.Privacy = &privacy.Plan{}
		_, err := j.backup(t)
		noError(t, err)
		j.State.Finished = false
		_, err = j.backup(t)
		wantRefusal(t, err, "run tributary stop j first")
	})
}

func TestDamagedBackupIsRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		whole, err := finishJob(t, "").backup(t)
		noError(t, err)
		replaced := func(old, with string) []byte { return bytes.Replace(whole, []byte(old), []byte(with), 1) }
		flipped := bytes.Clone(whole)
		flipped[bytes.Index(whole, []byte("shard-1.db"))+600] ^= 1
		entries := whole[:len(whole)-1024]
		for _, c := range []struct {
			data []byte
			want string
		}{
			{nil, ErrEmpty.Error()},
			{flipped, `shard-1.db": it does not match its checksum`},
			{whole[:len(whole)/2], "truncated"},
			{entries, "truncated"},
			{whole[1:], "no tar header"},
			{whole[bytes.Index(whole, []byte("j/"+decisionsFile)):], "is in its place"},
			{slices.Concat(entries, whole), `backup.json"`},
			{replaced(`{"backup":1`, `{"backup":9`), job.ErrNewer.Error()},
			{replaced(`[{"name":"j/`, `{{"name":"j/`), "it is damaged"},
		} {
			wantRefusal(t, unpackInto(t.TempDir(), c.data), c.want)
		}
	})
}
