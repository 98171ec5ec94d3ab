package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/plan"
	"tributary/worker"
)

// sized is a cluster for `bench size` and `bench tables`: a broker process and a server process with one job.
type sized struct {
	procs
	dir, url, direct string
	capacity         int64 // the server's memory limit (--capacity) in bytes; 0 for none
	server           *exec.Cmd
	link             *cli.Link
	rec              *job.Record
	pipe             *plan.Pipeline
}

// startSized starts the processes and submits the job. The caller must call x.end, even after an error.
func startSized(ctx context.Context, spec *job.Spec, capacity int64, direct string) (x *sized, err error) {
	x = &sized{procs: procs{ctx: ctx}, direct: direct}
	if x.rec, err = worker.NewRecord(spec); err != nil {
		return x, err
	}
	if x.pipe, err = plan.Compile(x.rec); err != nil {
		return x, err
	}
	if need, _ := x.pipe.Processes(); capacity > 0 {
		x.capacity = max(capacity, need)
	}
	if x.dir, err = os.MkdirTemp("", "tributary-bench-"); err != nil {
		return x, err
	}
	if x.url, err = x.broker(filepath.Join(x.dir, "broker")); err != nil {
		return x, err
	}
	if err := x.serve(); err != nil {
		return x, err
	}
	if x.link, err = (cli.Broker{NATS: x.url, Wait: 10 * time.Second}).Connect(ctx, "bench", cli.Log{Level: "warn"}.New()); err != nil {
		return x, err
	}
	auth, err := x.link.Authority(ctx)
	if err != nil {
		return x, err
	}
	x.rec, err = follow.Submit(ctx, x.link, auth, x.rec, 20*time.Second, cli.Waiting)
	return x, err
}

func (x *sized) end() {
	if x.link != nil {
		x.link.Close()
	}
	x.procs.end()
	os.RemoveAll(x.dir)
}

func (x *sized) serve() error {
	args := []string{"serve", "--nats", x.url, "--name", "ps-1", "--dir", filepath.Join(x.dir, "ps-1"), "--log-level", "warn"}
	if x.capacity > 0 {
		args = append(args, fmt.Sprint("--capacity=", x.capacity))
	}
	err := x.start(nil, args...)
	x.server = x.cmds[len(x.cmds)-1]
	return err
}

func (x *sized) modelBytes() float64 { return 4 * float64(x.pipe.Layout.P) }

// output runs a command of this program against the cluster, and returns its standard output and its peak memory.
func (x *sized) output(args ...string) (out []byte, peak int64, err error) {
	cmd, err := x.command(append(args, "--nats", x.url)...)
	if err != nil {
		return nil, 0, err
	}
	cmd.Stderr = os.Stderr
	if out, err = cmd.Output(); err != nil {
		return nil, 0, fmt.Errorf("%s: %w", args[0], err)
	}
	return out, peakOfExited(cmd.ProcessState), nil
}

// work runs a worker until the job reaches the given step, and returns its times and its peak memory.
func (x *sized) work(until int) (m worker.Measured, peak int64, err error) {
	out, peak, err := x.output("worker", "bench", "--job", x.rec.Name, "--name", fmt.Sprint("worker-", until), "--wait=5m", fmt.Sprint("--until=", until),
		"--warmup=1", "--direct", x.direct, "--log-level", "warn")
	if err == nil {
		err = json.Unmarshal(out, &m)
	}
	return m, peak, err
}

// await polls the job's status until the callback returns true. It fails if the job halts.
func (x *sized) await(reached func(*watch.Status) bool) error {
	for {
		s, err := admin.StatusOf(x.ctx, x.link.NATS(), x.rec)
		switch {
		case err == nil && s.State == watch.Halted:
			return fmt.Errorf("the job halted: %s", s.Reason)
		case err == nil && reached(&s):
			return nil
		case !admin.Sleep(x.ctx, follow.PollInterval):
			return errors.Join(x.ctx.Err(), err)
		}
	}
}

// train runs the job to its end. It returns the server's peak memory, the step time and the worker's peak memory.
func (x *sized) train() ([]benchmark, error) {
	m, workerPeak, err := x.work(sizeSteps)
	if err == nil {
		err = x.await((*watch.Status).Ended)
	}
	if err != nil {
		return nil, err
	}
	params := float64(x.pipe.Layout.P)
	perParameter := func(name string, peak, estimate int64) benchmark {
		return benchmark{Name: name, Value: float64(peak) / params, Unit: "bytes per parameter", Baseline: float64(estimate) / params,
			Ratio: float64(estimate) / float64(peak)}
	}
	serverEstimate, _ := x.pipe.ServerPeak(x.capacity, x.direct == "shared")
	_, workerEstimate := x.pipe.Processes()
	return []benchmark{
		perParameter("peak of the server", peakOf(x.server.Process.Pid), serverEstimate),
		{Name: "time of a step", Value: float64(m.Wall) / float64(m.Steps) / params, Unit: "ns per parameter"},
		perParameter("peak of the worker", workerPeak, workerEstimate),
	}, nil
}

// recoverAndReshard kills the server one step after a checkpoint, starts it again, changes the number of shards a step
// later, and runs the job to its end.
func (x *sized) recoverAndReshard() ([]benchmark, error) {
	upTo := func(step int, checkpoint uint64) error {
		if _, _, err := x.work(step); err != nil {
			return err
		}
		return x.await(func(s *watch.Status) bool { return s.Checkpoint >= checkpoint })
	}
	if err := upTo(sizeEvery+1, sizeEvery); err != nil {
		return nil, err
	}
	x.server.Process.Kill()
	x.server.Wait() // the error says that it was killed
	if err := errors.Join(x.serve(), upTo(2*sizeEvery, 2*sizeEvery)); err != nil {
		return nil, err
	}
	pid := x.server.Process.Pid
	resumed := peakOf(pid)
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0); err != nil { // This resets the recorded peak memory.
		return nil, err
	}
	before := peakOf(pid)
	if _, _, err := x.output("resume", x.rec.Name, fmt.Sprint("--shards=", min(5, x.pipe.MostShards()))); err != nil {
		return nil, err
	}
	if _, _, err := x.work(2*sizeEvery + 1); err != nil {
		return nil, err
	}
	resharded := peakOf(pid)
	return []benchmark{
		{Name: "peak of the restarted server", Value: float64(resumed) / float64(x.pipe.Layout.P), Unit: "bytes per parameter"},
		{Name: "growth of the server in tributary resume --shards", Value: float64(resharded-before) / x.modelBytes(), Unit: "of the model's size"},
	}, upTo(sizeSteps, sizeSteps)
}

// export saves the trained model with `tributary model`. It returns that command's peak memory and the model's hash.
func (x *sized) export() (peak int64, digest string, err error) {
	out, peak, err := x.output("model", x.rec.Name, "--json", "--out", filepath.Join(x.dir, "model.safetensors"))
	if err != nil {
		return 0, "", err
	}
	var saved struct{ Digest string }
	err = json.Unmarshal(out, &saved)
	return peak, saved.Digest, err
}

// peakOf returns the peak resident memory of a running process in bytes, or 0 if it is not known.
func peakOf(pid int) int64 {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); len(f) == 3 && f[0] == "VmHWM:" {
			kb, _ := strconv.ParseInt(f[1], 10, 64)
			return kb << 10
		}
	}
	return 0
}
