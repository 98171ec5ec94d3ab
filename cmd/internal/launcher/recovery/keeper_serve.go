package recovery

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"tributary/checkpoint"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/launcher/machines"
	"tributary/cmd/internal/local/export"
	"tributary/comm"
	"tributary/internal/core/ledger"
	"tributary/internal/server/metrics"
	"tributary/job"
)

// A connection for files carries a line with a [fileRequest], a line with a [fileAnswer], and then the file's bytes.

// fileRequest asks for a job's local backup, for one part of a checkpoint, or with neither for a [jobRecord].
type fileRequest struct {
	Job        string
	Submission job.SubmissionID
	Backup     bool        `json:",omitzero"`
	Part       ledger.Part `json:",omitzero"`
}

type fileAnswer struct {
	Error  string `json:",omitzero"`
	Size   int64
	Marker []byte `json:",omitzero"` // of the part's shard; see [checkpoint.Dir.Mark]
}

// jobRecord is what a restore needs of a job besides a checkpoint.
type jobRecord struct {
	Plan    machines.Plan // of the sender
	Label   []byte        // the content of [export.LabelFile]
	Decided []byte        // an encoded [ledger.Record] with the sum of the decisions
	Request localrun.Request
}

// maxRecord is the limit on the size of a request, an answer and a [jobRecord].
const maxRecord = 64 << 20

// progressing is a connection that fails when it has moved nothing for a while. It counts its bytes.
type progressing struct {
	net.Conn
	count *atomic.Int64
}

func (c progressing) Read(b []byte) (int, error)  { return c.move(c.Conn.Read, b) }
func (c progressing) Write(b []byte) (int, error) { return c.move(c.Conn.Write, b) }

func (c progressing) move(do func([]byte) (int, error), b []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(copyPatience)); err != nil {
		return 0, err
	}
	n, err := do(b)
	c.count.Add(int64(n))
	return n, err
}

// serve answers one request. The other launcher reports any failure.
func (k *Keeper) serve(raw net.Conn) {
	k.asked.Store(true)
	k.serving.Add(1)
	defer k.serving.Add(-1)
	conn := progressing{raw, &k.served}
	var q fileRequest
	if json.NewDecoder(io.LimitReader(conn, maxRecord)).Decode(&q) != nil {
		return
	}
	answer, content, err := k.open(q)
	if err != nil {
		_ = json.NewEncoder(conn).Encode(fileAnswer{Error: err.Error()})
		return
	}
	defer content.Close() // only read
	if json.NewEncoder(conn).Encode(answer) == nil {
		_, _ = io.CopyN(conn, content, answer.Size)
	}
}

func (k *Keeper) open(q fileRequest) (answer fileAnswer, _ io.ReadCloser, err error) {
	if err := comm.ValidToken(q.Job); err != nil {
		return answer, nil, err
	}
	dir := k.m.Folder.Job(q.Job)
	if rec, err := export.JobIn(dir); err != nil || rec.SubmissionID() != q.Submission {
		return answer, nil, errors.New("it no longer has that job")
	}
	path := export.LocalBackupPath(k.m.Folder.Dir, q.Job)
	switch {
	case q.Backup:
	case q.Part != ledger.Part{}:
		path = filepath.Join(dir, checkpoint.FileName(q.Part))
		answer.Marker, _ = os.ReadFile(filepath.Join(dir, checkpoint.MarkerName(q.Part.Shard))) // A part may lack one.
	default:
		text, err := k.encodeRecord(dir, q.Job)
		return fileAnswer{Size: int64(len(text))}, io.NopCloser(bytes.NewReader(text)), err
	}
	f, err := os.Open(path)
	if err != nil {
		return answer, nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return answer, nil, errors.Join(err, f.Close())
	}
	answer.Size = info.Size()
	return answer, f, nil
}

func (k *Keeper) encodeRecord(dir, name string) ([]byte, error) {
	j, err := localrun.HistoryIn(dir)
	if err != nil {
		return nil, err
	}
	if j.State.N == 0 {
		return nil, fmt.Errorf("%s cannot be read", metrics.DecisionsFile)
	}
	r := jobRecord{Plan: k.m.state().LatestPlan(), Decided: (&ledger.Record{State: j.State}).Encode(), Request: k.m.requestFor(name)}
	if r.Label, err = os.ReadFile(filepath.Join(dir, export.LabelFile)); err != nil {
		return nil, err
	}
	return json.Marshal(r)
}
