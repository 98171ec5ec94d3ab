package e2e

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/checkpoint"
	"tributary/comm"
	"tributary/internal/base/rng"
	"tributary/internal/client"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
)

// The model of this job is larger than the buffer of a pipe.
const clicks = `
name: ads
model: {kind: tensors, tensors: [{name: w, shape: [300, 256], init: {kind: normal, scale: 0.1}}, {name: b, shape: [5]}]}
optimizer: {rule: sgd, hyper: {lr: 0.1, momentum: 0.5}}
steps: 1000
workers: 1
servers: 3
shards: 3
checkpoint: {every: 5, keep: 2}
timeouts: {worker: 1m, start: 1h}
embeddings:
  user: {dim: 4, rule: adagrad, hyper: {lr: 0.5}}
  tag: {dim: 2, rule: ftrl, hyper: {lr: 0.5}, expire: 7}
`

func clicksJob(t *testing.T, sets ...string) *job.Spec {
	s, err := jobfile.Parse([]byte(clicks))
	closed(t, err)
	return set(t, s, sets...)
}

// trainer is a worker whose gradients depend on the parameters and on the rows that it reads.
type trainer struct {
	t     *testing.T
	w     *client.Worker
	work  client.Work
	spec  *job.Spec
	first uint64 // the number of the batch of step 0
}

func (r *rig) trainer() *trainer {
	x := &trainer{t: r.t, spec: r.spec}
	x.w, x.work = r.joins(r.spec.Name)
	r.t.Cleanup(func() { x.w.Close() }) // Its cluster may be gone.
	return x
}

// until trains up to the given step, or to the end of the job.
func (x *trainer) until(step uint64) {
	x.t.Helper()
	for ctx := x.t.Context(); x.work.Step < step; {
		k := rng.New(x.first+x.work.Step, "clicks")
		c := client.Contribution{Step: x.work.Step, Version: x.work.Version}
		for i, p := range x.work.Params {
			c.Grad = append(c.Grad, p/4+float32(k.Float64(uint64(i))-0.5))
		}
		var err error
		for _, name := range slices.Sorted(maps.Keys(x.spec.Embeddings)) {
			l := []client.Lookup{{Table: name}}
			for i := range uint64(40) {
				l[0].IDs = append(l[0].IDs, int64(k.WithString(name).IntN(i, 900)-300)<<20)
			}
			err = errors.Join(err, x.w.Lookup(ctx, &x.work, l))
			for i := range l[0].Rows {
				l[0].Rows[i] += float32(k.Float64(uint64(i)) - 0.5)
			}
			c.Embeddings = append(c.Embeddings, client.EmbeddingGrad{Table: name, IDs: l[0].IDs, Grads: l[0].Rows})
		}
		if err == nil {
			err = x.w.Push(ctx, c)
		}
		if err == nil || errors.Is(err, client.ErrNotMine) {
			x.work, err = x.w.Pull(ctx)
		}
		for rewound := new(client.Rewound); errors.As(err, &rewound); {
			x.work, err = x.w.Pull(ctx)
		}
		if errors.Is(err, client.ErrDone) {
			return
		}
		closed(x.t, err)
	}
}

// reaches trains up to step, and waits until the latest checkpoint that is due is recorded.
func (r *rig) reaches(x *trainer, step uint64) {
	r.t.Helper()
	x.until(step)
	r.until("the checkpoint", func(s *watch.Status) bool { return s.Checkpoint == step-step%r.spec.Checkpoint.Every })
}

// another submits a variant of the rig's job to its cluster.
func (r *rig) another(sets ...string) *rig {
	other, spec := *r, *r.spec
	spec.Embeddings = maps.Clone(spec.Embeddings)
	other.spec = set(r.t, &spec, sets...)
	other.submit()
	return &other
}

// export saves the job's model, and returns the file and its digest.
func (r *rig) export(flags ...string) (file, digest string) {
	r.t.Helper()
	file = filepath.Join(r.t.TempDir(), "model.safetensors")
	return file, digestOf(r.t, r.command(append([]string{"model", r.spec.Name, "-o", file}, flags...)...).succeeds())
}

// digestOfShards finishes the job, and returns the digest of what its shards then hold in memory.
func (r *rig) digestOfShards() string {
	r.t.Helper()
	r.trainer().until(r.spec.Steps + 1)
	r.until("the job finishes", (*watch.Status).Ended)
	c, err := comm.DialNATS(r.t.Context(), comm.Options{URL: r.url, Name: "reader", Wait: patience})
	closed(r.t, err)
	defer c.Close()
	p, err := plan.Compile(r.rec)
	closed(r.t, err)
	reader, sum := client.Reader{Data: c, Control: c}, sha256.New()
	if r.spec.HasTables() {
		_, err = reader.ExportTables(r.t.Context(), p, func([]int64) (io.Writer, error) { return sum, nil }, nil)
		closed(r.t, err)
	}
	_, err = reader.Export(r.t.Context(), p, sum, nil)
	closed(r.t, err)
	return fmt.Sprintf("%x", sum.Sum(nil))
}

// tensorOf returns the bytes of a tensor in a model file.
func tensorOf(t *testing.T, file, name string) []byte {
	t.Helper()
	f, err := checkpoint.OpenTensors(file)
	closed(t, err)
	defer f.Close()
	_, data, err := f.Find(name)
	closed(t, err)
	b, err := io.ReadAll(data)
	closed(t, err)
	return b
}

// rowsOf returns the bytes that each id of a table has in the tensor with the given suffix.
func rowsOf(t *testing.T, file, table, suffix string) map[uint64]string {
	ids, values, rows := tensorOf(t, file, table+".ids"), tensorOf(t, file, table+suffix), map[uint64]string{}
	for i, n := 0, len(ids)/8; i < n; i++ {
		rows[binary.LittleEndian.Uint64(ids[8*i:])] = string(values[i*len(values)/n : (i+1)*len(values)/n])
	}
	return rows
}

// piped starts a command whose output nobody reads yet, and returns when its first bytes have arrived. rest reads all of
// the output, and returns it with the command's messages and its error.
func (r *rig) piped(args ...string) (pipe io.Closer, rest func() (out []byte, said string, err error)) {
	cmd := exec.CommandContext(r.t.Context(), filepath.Join(binDir, "ps"), append(args, "-o", "-", "--nats", r.url)...)
	var said strings.Builder
	cmd.Env, cmd.Stderr = environment(r.t), &said
	stdout, err := cmd.StdoutPipe()
	closed(r.t, errors.Join(err, cmd.Start()))
	first := make([]byte, 8)
	if _, err := io.ReadFull(stdout, first); err != nil {
		r.t.Fatal(err, cmd.Wait(), said.String())
	}
	return stdout, func() ([]byte, string, error) {
		out, _ := io.ReadAll(stdout) // The test may have closed the pipe.
		err := cmd.Wait()
		return append(first, out...), said.String(), err
	}
}

// TestExportOfRunningJob compares exports of a running job with the shards of a job that has ended at that step, and a
// whole export and three files of changes with the later whole export.
func TestExportOfRunningJob(t *testing.T) {
	t.Parallel()
	r := newRig(t, clicksJob(t))
	x := r.trainer()
	r.refuses("has no checkpoint yet: the first is due at step 5", "model", "ads")
	r.reaches(x, 12)
	whole, digest := r.export()
	if want := r.another("name=short", "steps=10").digestOfShards(); digest != want {
		t.Errorf("the running job has the digest %s at step 10, and the finished one %s", digest, want)
	}
	r.refuses("is at step 10", "model", "ads", "--since", "11")

	user, tag, tagSteps := rowsOf(t, whole, "user", ".rows"), rowsOf(t, whole, "tag", ".rows"), rowsOf(t, whole, "tag", ".last_steps")
	var changes string
	for step := uint64(15); step <= 25; step += 5 {
		r.reaches(x, step+1)
		changes, _ = r.export("--since", fmt.Sprint(step-5))
		changed := rowsOf(t, changes, "user", ".rows")
		if len(changed) > 5*40 {
			t.Errorf("five steps of 40 ids have changed %d rows", len(changed))
		}
		maps.Copy(user, changed)
		maps.Copy(tag, rowsOf(t, changes, "tag", ".rows"))
		maps.Copy(tagSteps, rowsOf(t, changes, "tag", ".last_steps"))
		maps.DeleteFunc(tag, func(id uint64, _ string) bool { return binary.LittleEndian.Uint64([]byte(tagSteps[id]))+7 <= step })
	}
	whole, _ = r.export()
	if !maps.Equal(user, rowsOf(t, whole, "user", ".rows")) || !maps.Equal(tag, rowsOf(t, whole, "tag", ".rows")) ||
		!bytes.Equal(tensorOf(t, changes, "w"), tensorOf(t, whole, "w")) {
		t.Error("the first export and the changes differ from the last export")
	}

	pipe, rest := r.piped("model", "ads")
	closed(t, pipe.Close())
	if _, said, err := rest(); fmt.Sprint(err) != "exit status 1" || strings.Count(said, "pipe was closed") != 1 {
		t.Errorf("with a closed pipe: %v: %s", err, said)
	}

	// One copy of a part is damaged, on the server that is asked first.
	copies, err := filepath.Glob(filepath.Join(r.dir, "ps-*", "ads", "gen-*-25.shard-0.db"))
	closed(t, err)
	damaged, err := os.ReadFile(copies[0])
	closed(t, err)
	damaged[len(damaged)/2] ^= 1
	closed(t, os.WriteFile(copies[0], damaged, 0o600))
	r.export()
	damaged[len(damaged)/2] ^= 1
	closed(t, os.WriteFile(copies[0], damaged, 0o600))

	// The job removes the checkpoint of a slow export, and a server fails. The last tensors come from copies.
	want, err := os.ReadFile(whole)
	closed(t, err)
	_, rest = r.piped("model", "ads")
	r.reaches(x, 41)
	r.procs[r.status().Shards[2].Node].kill()
	if got, said, err := rest(); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the slow export differs: %v: %s", err, said)
	}
}

// TestExportOfOtherRules: some rules serve other values than the parameters that they train. A job that starts from an
// export with the optimizer's state continues like the exported one.
func TestExportOfOtherRules(t *testing.T) {
	t.Parallel()
	spec := clicksJob(t, "servers=1", "steps=1")
	spec.Embeddings, spec.EmbeddingMemory = nil, 0
	r := newRig(t, spec)
	for i, optimizer := range []string{"{rule: schedule_free_adamw}", "{rule: adafactor}", "{rule: adamw, groups: [{match: [w], rule: muon}]}"} {
		sets := []string{"optimizer.hyper={}", "optimizer=" + optimizer}
		spec.Optimizer = job.Default().Optimizer
		whole := r.another(append(sets, fmt.Sprint("name=whole", i), "steps=10")...)
		want := whole.digestOfShards()
		if _, got := whole.export(); got != want {
			t.Errorf("%s: the checkpoint has the digest %s, and the shards %s", optimizer, got, want)
		}
	}
}

// TestExportOfHaltedJob: a job that a NaN has halted still has its latest checkpoint.
func TestExportOfHaltedJob(t *testing.T) {
	t.Parallel()
	r := newRig(t, clicksJob(t, "servers=1", "optimizer.hyper.lr=2"))
	x := r.trainer()
	r.reaches(x, 6)
	_, want := r.export()
	closed(t, x.w.Push(t.Context(), client.Contribution{Step: x.work.Step, Version: x.work.Version, Grad: slices.Repeat([]float32{3e38}, len(x.work.Params))}))
	r.until("the job halts", func(s *watch.Status) bool { return s.State == watch.Halted })
	if _, got := r.export(); got != want {
		t.Errorf("the halted job has the digest %s, want %s", got, want)
	}
}
