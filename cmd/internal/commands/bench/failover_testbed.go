package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/internal/core/watch"
	"tributary/job"
)

// testbed is a cluster of local processes (a broker, three servers and the workers) that runs a job that does not end.
type testbed struct {
	procs
	dir, url string
	link     *cli.Link
	auth     authority.Authority
	rec      *job.Record
	servers  map[string]*exec.Cmd
	last     watch.Status
}

// withTestbed starts a testbed that runs the built-in job, and calls f after the job's first step. Each entry of sets
// is passed to --set. program is the executable that the processes run, or "" for the current executable.
func withTestbed(ctx context.Context, program string, sets []string, f func(*testbed) error) (err error) {
	b := &testbed{procs: procs{ctx: ctx, program: program}, servers: map[string]*exec.Cmd{}}
	if b.dir, err = os.MkdirTemp("", "tributary-bench-"); err != nil {
		return err
	}
	defer os.RemoveAll(b.dir)
	defer b.end()
	if b.url, err = b.broker(filepath.Join(b.dir, "broker")); err != nil {
		return err
	}
	if b.link, err = (cli.Broker{NATS: b.url, Wait: 10 * time.Second}).Connect(ctx, "bench", cli.Log{Level: "error"}.New()); err != nil {
		return err
	}
	defer b.link.Close()
	if err := b.begin(sets); err != nil {
		return err
	}
	return f(b)
}

func (b *testbed) begin(sets []string) (err error) {
	args := []string{"submit", "--nats", b.url}
	for _, set := range append([]string{"name=bench", "servers=3", "steps=100000000", "timeouts.worker=20s"}, sets...) {
		args = append(args, "--set", set)
	}
	submit, err := b.command(args...)
	if err = errors.Join(err, b.join(), b.join(), b.join()); err != nil {
		return err
	}
	if out, err := submit.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	if b.auth, err = b.link.Authority(b.ctx); err == nil {
		b.rec, err = admin.Job(b.ctx, b.auth, "bench")
	}
	if err != nil {
		return err
	}
	for range b.rec.Spec.Workers {
		err = errors.Join(err, b.start(nil, "worker", "run", "--nats", b.url, "--job", "bench", "--log-level", "error"))
	}
	if err != nil {
		return err
	}
	return b.until(func(s *watch.Status) bool { return s.Step > 0 })
}

// join starts a new server.
func (b *testbed) join() error { return b.serve(fmt.Sprintf("ps-%d", len(b.servers)+1)) }

func (b *testbed) serve(name string) error {
	err := b.start(nil, "serve", "--nats", b.url, "--name", name, "--dir", filepath.Join(b.dir, name), "--log-level", "error")
	b.servers[name] = b.cmds[len(b.cmds)-1]
	return err
}

// until polls the job's status until wanted returns true, for at most two minutes. The status can lag by up to 0.1 s.
func (b *testbed) until(wanted func(*watch.Status) bool) error {
	for end := time.Now().Add(2 * time.Minute); time.Now().Before(end) && admin.Sleep(b.ctx, 20*time.Millisecond); {
		ctx, cancel := context.WithTimeout(b.ctx, 300*time.Millisecond)
		s, err := admin.StatusOf(ctx, b.link.NATS(), b.rec)
		cancel()
		if err == nil {
			if b.last = s; wanted(&s) {
				return nil
			}
		}
	}
	return cmp.Or(b.ctx.Err(), fmt.Errorf("the job makes no progress: %s", b.last.Verdict().Text))
}

// runFor lets the job run for the duration d, and then until the job completes another step.
func (b *testbed) runFor(d time.Duration) error {
	end, step := time.Now().Add(d), b.last.Step
	return b.until(func(s *watch.Status) bool {
		advanced := s.Step > step
		step = s.Step
		return advanced && time.Now().After(end)
	})
}

// victim picks a server with shards to kill or drain: the coordinator's server if coordinator is true, else another.
func (b *testbed) victim(coordinator bool) (string, error) {
	i := slices.IndexFunc(b.last.Nodes, func(n watch.Node) bool { return n.Coordinates == coordinator && len(n.Shards) > 0 })
	if i < 0 {
		return "", fmt.Errorf("no suitable server owns shards: %+v", b.last.Nodes)
	}
	return b.last.Nodes[i].Name, nil
}

// kill waits until the job has a checkpoint newer than its last rollback, kills the server victim, and calls start to
// start a server. It returns the time from the kill until the job has rolled back and made a step.
func (b *testbed) kill(victim string, start func() error) (time.Duration, error) {
	if err := b.until(func(s *watch.Status) bool { return s.Cut.Timeline == s.Timeline }); err != nil {
		return 0, err
	}
	timeline, began := b.last.Timeline, time.Now()
	if err := errors.Join(b.servers[victim].Process.Kill(), start()); err != nil {
		return 0, err
	}
	err := b.until(func(s *watch.Status) bool { return s.Timeline > timeline && s.Step > s.Checkpoint })
	return time.Since(began), err
}

func (b *testbed) restart(victim string) (time.Duration, error) {
	return b.kill(victim, func() error { return b.serve(victim) })
}

func (b *testbed) replace(victim string) (time.Duration, error) {
	took, err := b.kill(victim, b.join)
	return took - benchReplace, err
}

// drain moves a server's shards to a new one, and returns the longest time without a step.
func (b *testbed) drain(victim string) (time.Duration, error) {
	up := time.Now().Add(time.Second)
	if err := errors.Join(b.join(), b.until(func(*watch.Status) bool { return time.Now().After(up) })); err != nil {
		return 0, err
	}
	drained := make(chan error, 1)
	go func() { drained <- admin.Drain(b.ctx, b.link.NATS(), b.auth, victim, func(string) {}) }() // waited for below
	longest, err := b.longestPause(func(s *watch.Status) bool { return len(drained) > 0 && s.Coordinator != victim })
	if err != nil {
		return 0, err
	}
	return longest, errors.Join(<-drained, b.servers[victim].Process.Kill(), os.RemoveAll(filepath.Join(b.dir, victim)))
}

// longestPause returns the longest time between two steps while shards move to other servers. It stops measuring when
// the callback moved returns true and the job has made a step since its latest checkpoint.
func (b *testbed) longestPause(moved func(*watch.Status) bool) (longest time.Duration, err error) {
	step, at := b.last.Step, time.Now()
	err = b.until(func(s *watch.Status) bool {
		if s.Step <= step {
			return false
		}
		longest, step, at = max(longest, time.Since(at)), s.Step, time.Now()
		return s.Step > s.Checkpoint && moved(s)
	})
	return longest, err
}
