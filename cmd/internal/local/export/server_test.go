package export

import (
	"context"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"tributary/checkpoint"
	"tributary/client"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/internal/server/cluster"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
)

// denseFile describes a job whose tensors cross the borders of chunks and shards.
const denseFile = `{name: j, ranks: 1, workers: 1, shards: 2, steps: 4, chunk: 8, data: {name: none},
  model: {kind: tensors, tensors: [{name: w, shape: [7, 5], init: {kind: uniform, scale: 1}}, {name: b, shape: [3]}]}}`

// userTable adds a table whose rows are the negative sums of their gradients.
const userTable = "embeddings={user: {dim: 2, rule: sgd, hyper: {lr: 1}, init: {kind: zeros}}}"

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantRefusal(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want one with %q", err, text)
	}
}

// compileDense compiles denseFile with the given assignments.
func compileDense(t *testing.T, sets ...string) (*job.Record, *plan.Pipeline) {
	t.Helper()
	spec, err := jobfile.Parse([]byte(denseFile))
	noError(t, err)
	for _, set := range sets {
		noError(t, jobfile.Set(spec, set))
	}
	record := job.NewRecord(spec, nil)
	p, err := plan.Compile(record)
	noError(t, err)
	return record, p
}

// finishedJob is a job that a server in this process has trained, with its last checkpoint.
type finishedJob struct {
	*admin.Checkpoint
	folder string    // the job's folder on the server
	params []float32 // as the shards serve them from memory
}

// finishJob trains a job on a new server. It starts from the model file from, unless that is "". Call it in a bubble.
func finishJob(t *testing.T, from string, sets ...string) finishedJob {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	network, store, dir := comm.NewMemory(), authority.NewMemory(nil), t.TempDir()
	server, conn := network.Connect("server"), network.Connect("worker")
	node, err := cluster.NewNode(cluster.Options{Name: "ps", Dir: dir, Data: server, Control: server, Auth: store})
	noError(t, err)
	ended := make(chan error)
	go func() { ended <- node.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		noError(t, errors.Join(<-ended, server.Close(), conn.Close()))
	})
	synctest.Wait()

	ask := func(_ context.Context, _, what string, req []byte, out any) error { return node.Answer(what, req, out) }
	record, p := compileDense(t, sets...)
	var first *admin.First
	if from != "" {
		var files Initial
		defer files.Close()
		first = &admin.First{Ask: ask}
		noError(t, addFileTo(&files, first, p, from))
	}
	record, err = admin.SubmitFrom(ctx, store, record, first)
	noError(t, err)
	p, err = plan.Compile(record)
	noError(t, err)
	pushAllSteps(ctx, t, conn, p)

	model, err := client.Fetch(ctx, conn, conn, p)
	noError(t, err)
	c := &admin.Checkpoint{Ask: ask, Record: record, Plan: p, Wait: time.Second, Progress: func(string) {}}
	noError(t, c.Open(ctx, store))
	t.Cleanup(c.Close)
	return finishedJob{c, filepath.Join(dir, "j"), model.Params}
}

// addFileTo reads the initial state of p from the given file.
func addFileTo(files *Initial, first *admin.First, p *plan.Pipeline, path string) error {
	p.Spec.Model.Init = path
	defer func() { p.Spec.Model.Init = "" }()
	return files.AddFile(first, p)
}

// pushAllSteps is the job's worker. Update n has gradients for the rows n and −n, and for row 0.
func pushAllSteps(ctx context.Context, t *testing.T, conn comm.Conn, p *plan.Pipeline) {
	w, err := client.Join(ctx, client.Options{Conn: conn, Job: "j", Worker: "a"})
	noError(t, err)
	defer w.Close()
	work, err := w.Pull(ctx)
	for err == nil {
		c := client.Contribution{Rank: work.Ranks[0], Step: work.Step, Version: work.Version}
		for _, x := range work.Params {
			c.Grad = append(c.Grad, x+1)
		}
		if n := int64(p.Spec.Optimizer.Updates + work.Update); len(p.Tables()) > 0 {
			grads := []float32{-1, float32(-n), -1, float32(n), -1, 0}
			c.Embeddings = []client.EmbeddingGrad{{Table: "user", IDs: []int64{n, -n, 0}, Grads: grads}}
		}
		work, err = w.PushPull(ctx, c)
	}
	if !errors.Is(err, client.ErrDone) {
		t.Fatal(err)
	}
}

// modelFile is an exported model.
type modelFile struct {
	*checkpoint.TensorFile
	*Written
	path string
}

func (j finishedJob) export(t *testing.T, o Options) modelFile {
	t.Helper()
	out, err := os.Create(filepath.Join(t.TempDir(), "model.safetensors"))
	noError(t, err)
	written, err := Model(t.Context(), j.Checkpoint, out, o)
	noError(t, errors.Join(err, out.Close()))
	f, err := checkpoint.OpenTensors(out.Name())
	noError(t, err)
	t.Cleanup(func() { f.Close() })
	return modelFile{f, written, out.Name()}
}

func wantTensor[T int64 | float32](t *testing.T, f modelFile, name string, want []T) {
	t.Helper()
	_, data, err := f.Find(name)
	noError(t, err)
	got := make([]T, int(data.Size())/binary.Size(T(0)))
	noError(t, binary.Read(data, le, got))
	if !slices.Equal(got, want) {
		t.Errorf("%s is %v, want %v", name, got, want)
	}
}
