package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"text/tabwriter"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/bench/stats"
	"tributary/cmd/internal/cli"
	"tributary/job"
	"tributary/watch"
)

// benchFailoverCmd times how long jobs stand still when servers fail or leave, and what the second
// copy of checkpoints costs.
type benchFailoverCmd struct {
	Measures []string `help:"What to measure." enum:"restart,replace,drain,copies" default:"restart,replace,drain,copies"`
	Runs     int      `help:"Number of runs per measurement." default:"20"`
	Params   float64  `help:"Millions of parameters, for drain and copies." default:"10"`
	Against  string   `help:"Another build of ps, whose restarts are timed, too." type:"existingfile" placeholder:"PROGRAM"`
}

// benchReplace is timeouts.replace of the benchmark.
const benchReplace = 3 * time.Second

// Run prints the median and the range of each measure.
func (c *benchFailoverCmd) Run(ctx context.Context) error {
	if c.Runs < 1 || c.Params <= 0 {
		return errors.New("--runs and --params must be above 0")
	}
	const small = "model={kind: mlp, hidden: [64]}"
	large := fmt.Sprintf("model={kind: mlp, hidden: [%[1]d, %[1]d]}", int(math.Sqrt(c.Params*1e6))+1)
	type row struct {
		measure, title string
		run            func(context.Context) ([]float64, error)
	}
	rows := []row{
		{"restart", "server killed and started at once, s to the next step", c.on("", (*testbed).restart, small)},
		{"replace", "server killed for good, s beyond timeouts.replace", c.on("", (*testbed).replace, small, fmt.Sprint("timeouts.replace=", benchReplace))},
		{"drain", "server drained, s between two steps at most", c.on("", (*testbed).drain, large)},
		{"copies", "steps/s with two copies of checkpoints, of those with one", c.copies},
	}
	if c.Against != "" {
		rows = slices.Insert(rows, 1, row{"restart", "the same with " + c.Against, c.on(c.Against, (*testbed).restart, small)})
	}
	w := tabwriter.NewWriter(cli.Out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "MEASURE\tMEDIAN\tLEAST\tMOST")
	for _, r := range rows {
		if !slices.Contains(c.Measures, r.measure) {
			continue
		}
		fmt.Fprintf(os.Stderr, "%s: %d runs\n", r.title, c.Runs)
		x, err := r.run(ctx)
		if err != nil {
			return errors.Join(fmt.Errorf("%s: %w", r.measure, err), w.Flush())
		}
		fmt.Fprintf(w, "%s\t%.2f\t%.2f\t%.2f\n", r.title, stats.Median(x), slices.Min(x), slices.Max(x))
	}
	return w.Flush()
}

// copies runs steps with a checkpoint every 100 on two servers, with and without copies in turn.
func (c *benchFailoverCmd) copies(ctx context.Context) (ratios []float64, err error) {
	for range c.Runs {
		var speed [2]float64
		for i, args := range [][]string{{"--one-machine"}, nil} {
			r, err := (&benchStepCmd{Servers: 2, Seconds: 1, every: 100, least: 390, leave: true, serve: args}).once(ctx, int(c.Params*1e6), 2, "shared")
			if err != nil {
				return nil, err
			}
			speed[i] = r.StepsPerSec
		}
		ratios = append(ratios, speed[1]/speed[0])
	}
	return ratios, nil
}

// on returns a measure that does something to the servers of one job, in turn to that of the
// coordinator and to another.
func (c *benchFailoverCmd) on(program string, do func(*testbed, string) (time.Duration, error), sets ...string) func(context.Context) ([]float64, error) {
	return func(ctx context.Context) (seconds []float64, err error) {
		b := &testbed{procs: procs{ctx: ctx, program: program}, servers: map[string]*exec.Cmd{}}
		if b.dir, err = os.MkdirTemp("", "tributary-bench-"); err != nil {
			return nil, err
		}
		defer os.RemoveAll(b.dir)
		defer b.end()
		if b.url, err = b.broker(filepath.Join(b.dir, "broker")); err != nil {
			return nil, err
		}
		if b.link, err = (cli.Broker{NATS: b.url, Wait: 10 * time.Second}).Connect(ctx, "bench", cli.Log{Level: "error"}.New()); err != nil {
			return nil, err
		}
		defer b.link.Close()
		err = b.begin(sets)
		for run := 0; run < c.Runs && err == nil; run++ {
			victim := b.last.Nodes[slices.IndexFunc(b.last.Nodes, func(n watch.Node) bool { return n.Coordinates == (run%2 == 0) })]
			var took time.Duration
			took, err = do(b, victim.Name)
			seconds = append(seconds, took.Seconds())
		}
		return seconds, err
	}
}

// testbed is a broker, three servers and two workers as processes, with a job that does not end.
type testbed struct {
	procs
	dir, url string
	link     *cli.Link
	auth     authority.Authority
	rec      *job.Record
	servers  map[string]*exec.Cmd
	last     watch.Status
}

func (b *testbed) begin(sets []string) (err error) {
	args := []string{"submit", "--nats", b.url}
	for _, set := range append([]string{"name=bench", "servers=3", "workers=2", "ranks=2", "batch=4", "steps=100000000", "eval.every=0", "checkpoint.every=100", "timeouts.worker=20s"}, sets...) {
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
	for range 2 {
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

// until asks for the status until it is as wanted. It shows a step up to 0.1 s late.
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

// kill kills a server after the next checkpoint, starts one, and returns the time until a new timeline has made
// a step.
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
func (b *testbed) drain(victim string) (longest time.Duration, err error) {
	up := time.Now().Add(time.Second)
	if err := errors.Join(b.join(), b.until(func(*watch.Status) bool { return time.Now().After(up) })); err != nil {
		return 0, err
	}
	drained := make(chan error, 1)
	go func() { drained <- admin.Drain(b.ctx, b.link.NATS(), b.auth, victim, func(string) {}) }() // waited for below
	step, at := b.last.Step, time.Now()
	if err := b.until(func(s *watch.Status) bool {
		if s.Step <= step {
			return false
		}
		longest, step, at = max(longest, time.Since(at)), s.Step, time.Now()
		return len(drained) > 0 && s.Step > s.Checkpoint && s.Coordinator != victim
	}); err != nil {
		return 0, err
	}
	return longest, errors.Join(<-drained, b.servers[victim].Process.Kill(), os.RemoveAll(filepath.Join(b.dir, victim)))
}
