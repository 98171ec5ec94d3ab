// Package bench implements the command bench and its benchmarks.
package bench

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/cmd/internal/commands/bench/compare"
	"tributary/cmd/internal/commands/bench/stats"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/local/proc"
	"tributary/cmd/internal/local/rundir"
	"tributary/comm/keys"
	"tributary/internal/server/cluster"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/worker"
)

// Cmd groups the benchmarks.
type Cmd struct {
	Step      benchStepCmd      `cmd:"" help:"Time a synchronous AdamW step, with servers and workers in separate processes."`
	Kernels   benchKernelsCmd   `cmd:"" help:"Compare optimizers and aggregation with the memory bandwidth."`
	Aggregate benchAggregateCmd `cmd:"" help:"Measure aggregation rules: kernels, whole rules, traffic between shards and step time."`
	Transport benchTransportCmd `cmd:"" help:"Send single messages between two processes, over every transport."`
	Bare      benchBareCmd      `cmd:"" help:"A step without a protocol, for bench step." hidden:""`
	Spin      benchSpinCmd      `cmd:"" help:"Do nothing but compute, for bench step --busy." hidden:""`
	Federated benchFederatedCmd `cmd:"" help:"Compare simulated federated rounds with a bare loop of the same arithmetic."`
	Gossip    benchGossipCmd    `cmd:"" help:"Kill members of a cluster and measure the time to detection."`
	Scale     benchScaleCmd     `cmd:"" help:"Measure throughput, tail latency and memory with many workers, large models and slow shards."`
	Encodings benchEncodingsCmd `cmd:"" help:"Train a small network with each encoding: accuracy and bytes per step."`
	Compare   compare.Cmd       `cmd:"" help:"Tune variants of a job on one seed and compare them on others."`
	// Checkpoints reuses the benchmark Step for its runs.
	Checkpoints benchCheckpointsCmd `cmd:"" help:"Compare throughput with and without checkpoints."`
	Size        benchSizeCmd        `cmd:"" help:"Measure the peak memory of a server, a worker and an export of a large model, against the planned memory."`
	Tables      benchTablesCmd      `cmd:"" help:"Measure the speed and memory of an embedding table, against a Go map, a dense tensor and a small table."`
	TableWorker benchTableWorkerCmd `cmd:"" help:"The worker of bench tables." hidden:""`
	Failover    benchFailoverCmd    `cmd:"" help:"Measure the pause when a server is killed or drained, and the cost of second replicas and of checkpoint copies."`
}

// benchStepCmd measures whole steps with synthetic gradients. In each step, every worker pushes a gradient for all
// parameters and receives all parameters.
type benchStepCmd struct {
	Workers  []int     `help:"Numbers of workers." default:"2,4"`
	Params   []float64 `help:"Sizes of the model in millions of parameters." default:"0.1,1,10,25,50"`
	Servers  int       `help:"Parameter servers." default:"1"`
	Shards   int       `help:"Shards (0: 8 per server)." default:"0"`
	Runs     int       `help:"Number of runs per configuration; the run with the median step time is reported." default:"3"`
	Direct   []string  `help:"Transports to interleave: shared memory, shared memory with a copy of the gradients (copied), TCP, TCP with TLS (tls), through the broker (off), and over TCP without any protocol (bare)." enum:"shared,copied,tcp,tls,off,bare" default:"shared,copied,tcp,off,bare"`
	Encoding []string  `help:"Encodings to interleave: f32, bf16, f16, int8, topk or sign for gradients, and after a slash f32, bf16 or f16 for parameters." default:"f32" placeholder:"PUSH/PULL"`
	Seconds  float64   `help:"Approximate duration of a run, in seconds." default:"4"`
	Busy     int       `help:"Number of background processes that load the CPU." default:"0"`
	Trace    string    `help:"Write a per-chunk trace of a few steps to this file, for ui.perfetto.dev or chrome://tracing: one run, of the first of --params, --workers and --direct." type:"path" placeholder:"FILE"`
	JSON     bool      `name:"json" help:"Print a JSON line for each measure instead of a table: name, value, unit, baseline, ratio."`
	rundir.OutputFlags

	every uint64              // the steps between two checkpoints; 0 means only a final checkpoint
	crowd int                 // the number of workers per process; 0 means one
	slow  int                 // the factor by which shards are slowed down; 0 means not at all
	leave bool                // Workers leave before the job ends, so that it writes no final checkpoint.
	few   bool                // Each server has one shard, with a single chunk if the maximum chunk length allows.
	least uint64              // the minimum number of steps; 0 means 8
	look  func(servers []int) // is called with the servers' process IDs before the workers start

	change func(*job.Spec)                   // modifies the job's spec before it is submitted
	serve  []string                          // additional arguments for the servers
	listen func(*nats.Conn, *job.Spec) error // may subscribe on the broker before the workers start
}

// stepResult is one line of the benchmark. Times are milliseconds per step.
type stepResult struct {
	Params      int     `json:"parameters"`
	Workers     int     `json:"workers"`
	Servers     int     `json:"servers"`
	Direct      string  `json:"direct"`
	Steps       uint64  `json:"steps"`
	StepsPerSec float64 `json:"steps_per_second"`
	MBPerSec    float64 `json:"mb_per_second"` // tensor traffic of all workers, in both directions
	Step        float64 `json:"step_ms"`
	Encode      float64 `json:"encode_ms"` // a worker's time to encode and send its frames
	Wire        float64 `json:"wire_ms"`   // Step minus Encode, Wait, Update and Decode: sockets, broker and queues
	Wait        float64 `json:"wait_ms"`   // from a chunk's first gradient to its last, averaged over chunks
	Update      float64 `json:"update_ms"` // aggregation and update, summed over the shards of a server
	Decode      float64 `json:"decode_ms"` // a worker's time to check and copy the parameters that it receives
	Fastest     float64 `json:"fastest_step_ms"`
	Slowest     float64 `json:"slowest_step_ms"`
	P99         float64 `json:"p99_ms"`           // the 99th percentile of the step time
	CPU         float64 `json:"cpu_ms"`           // the CPU time of all processes in the measured steps; 0 if unknown
	Extra       float64 `json:"sent_over_needed"` // the tensor bytes that were sent, divided by the bytes that the steps need

	median float64 // of the workers' steps
	ratios []pair  // comparisons with the other transports of the same interleaved runs
}

// Run prints one line for each size and number of workers.
func (c *benchStepCmd) Run(ctx context.Context) error {
	if c.Runs < 1 || c.Servers < 1 || c.Seconds <= 0 || c.Busy < 0 {
		return errors.New("--runs, --servers and --seconds must be above 0")
	}
	others := &procs{ctx: ctx}
	defer others.end()
	for range c.Busy {
		if err := others.start(nil, "bench", "spin"); err != nil {
			return err
		}
	}
	if _, err := c.ways(); err != nil {
		return err
	}
	if c.Trace != "" {
		return c.traceOne(ctx)
	}
	var all []stepResult
	for _, millions := range c.Params {
		for _, workers := range c.Workers {
			params := int(math.Round(millions * 1e6))
			if params < 1 || workers < 1 {
				return fmt.Errorf("%v million parameters and %d workers: want more than 0 of both", millions, workers)
			}
			rs, err := c.medians(ctx, params, workers)
			if err != nil {
				return fmt.Errorf("%d parameters, %d workers: %w", params, workers, err)
			}
			all = append(all, rs...)
			if c.JSON {
				if err := printMeasures(os.Stdout, stepMeasures(rs)); err != nil {
					return err
				}
			}
		}
	}
	if c.JSON {
		return nil
	}
	return printSteps(all)
}

func printSteps(all []stepResult) error {
	w := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "parameters\tworkers\tdirect\tsteps/s\tMB/s\tstep ms\tagainst bare\tagainst the broker\tagainst f32\tCPU ms\tencode\twire\twait\tupdate\tdecode\tsent/needed\t")
	for _, r := range all {
		fmt.Fprintf(w, "%.1f M\t%d\t%s\t%.2f\t%.0f\t%.2f\t%s\t%s\t%s\t%.0f\t%.2f\t%.2f\t%.2f\t%.2f\t%.2f\t%.3f\t\n", float64(r.Params)/1e6, r.Workers, r.Direct, r.StepsPerSec, r.MBPerSec, r.Step,
			r.against("bare"), r.against("off"), r.againstF32(), r.CPU, r.Encode, r.Wire, r.Wait, r.Update, r.Decode, r.Extra)
	}
	return w.Flush()
}

// medians measures all transports in alternating runs, and returns for each the run with the median step time.
// A run counts with its median step.
func (c *benchStepCmd) medians(ctx context.Context, params, workers int) ([]stepResult, error) {
	ways, err := c.ways()
	if err != nil {
		return nil, err
	}
	runs := make([][]stepResult, len(ways))
	for run := range c.Runs {
		for i, direct := range ways {
			fmt.Fprintf(os.Stderr, "%.1f M parameters, %d workers, direct %s, run %d of %d\n", float64(params)/1e6, workers, direct, run+1, c.Runs)
			measure := c.once
			if direct == "bare" {
				measure = func(ctx context.Context, params, workers int, _ string) (stepResult, error) {
					return c.bare(ctx, params, workers)
				}
			}
			r, err := measure(ctx, params, workers, direct)
			if err != nil {
				return nil, err
			}
			r.setStep(r.median)
			runs[i] = append(runs[i], r)
		}
	}
	ratios := make([][]pair, len(runs))
	for i := range runs { // Compare runs that were made back to back now, before the loop below reorders them.
		ratios[i] = pairs(ways, runs, i)
	}
	var out []stepResult
	for i, rs := range runs {
		slices.SortFunc(rs, func(a, b stepResult) int { return cmp.Compare(a.Step, b.Step) })
		r := rs[len(rs)/2]
		r.Fastest, r.Slowest, r.ratios = rs[0].Step, rs[len(rs)-1].Step, ratios[i]
		out = append(out, r)
	}
	return out, nil
}

// assumedBytesPerSec is used only to choose a number of steps that fills the requested time.
const assumedBytesPerSec = 7e8

// ways returns the combinations of transport and encoding to measure, such as "tcp" and "tcp bf16/bf16". A name omits
// the default encoding, float32. The transport "bare" is measured only with float32.
func (c *benchStepCmd) ways() (all []string, err error) {
	for i, e := range c.Encoding {
		s := job.Default()
		s.Encoding = encodingOf(e)
		if err := s.Validate(); err != nil {
			return nil, fmt.Errorf("--encoding %s: %w", e, err)
		}
		for _, direct := range c.Direct {
			switch {
			case s.Encoding == job.Default().Encoding:
				all = append(all, direct)
			case direct != "bare":
				all = append(all, direct+" "+e)
			case i == 0:
				all = append(all, direct)
			}
		}
	}
	return all, nil
}

// encodingOf parses PUSH or PUSH/PULL. An empty part means float32.
func encodingOf(text string) job.Encoding {
	push, pull, _ := strings.Cut(text, "/")
	return job.Encoding{Push: cmp.Or(job.EncodingName(push), job.F32), Pull: cmp.Or(job.EncodingName(pull), job.F32)}
}

func (c *benchStepCmd) spec(params, workers int, encoding string) *job.Spec {
	s := job.Default()
	s.Name = "bench"
	s.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{params}}}}
	s.Data = job.Data{Name: "none"}
	s.Workers, s.Servers, s.Shards = workers, c.Servers, c.Shards
	s.Checkpoint.Every, s.Eval.Every = c.every, 0
	s.Timeouts.Worker = job.Duration(time.Minute)
	s.MemoryBudget = 16 << 30
	if c.few {
		s.Shards, s.Chunk = c.Servers, min((params+c.Servers-1)/c.Servers, layout.MaxChunkLen)
	}
	perStep := 8 * float64(params) * float64(workers)
	s.Steps = max(8, c.least, uint64(c.Seconds*assumedBytesPerSec/perStep))
	s.Encoding = encodingOf(encoding)
	if c.change != nil {
		c.change(s)
	}
	return s
}

// once starts a broker, servers and workers as processes, and measures one job. way is one of [benchStepCmd.ways].
func (c *benchStepCmd) once(ctx context.Context, params, workers int, way string) (r stepResult, err error) {
	direct, encoding, _ := strings.Cut(way, " ")
	dir, err := os.MkdirTemp("", "tributary-bench-")
	if err != nil {
		return r, err
	}
	defer os.RemoveAll(dir)
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	spec := c.spec(params, workers, encoding)
	p := &procs{ctx: ctx}
	defer p.end()
	var secure []string
	if direct == "tls" {
		if secure, err = p.useKeys(filepath.Join(dir, "keys")); err != nil {
			return r, err
		}
		direct = "tcp"
	}
	url, err := p.broker(filepath.Join(dir, "broker"), secure...)
	if err != nil {
		return r, err
	}
	for i := range c.Servers {
		name := fmt.Sprintf("ps-%d", i+1)
		if err := p.start(nil, append([]string{"serve", "--nats", url, "--name", name, "--dir", filepath.Join(dir, name), "--log-level", "warn",
			fmt.Sprint("--slow=", max(1, c.slow))}, append(c.notes(name, spec), c.serve...)...)...); err != nil {
			return r, err
		}
	}
	if c.look != nil {
		var pids []int
		for _, cmd := range p.cmds[1:] {
			pids = append(pids, cmd.Process.Pid)
		}
		c.look(pids)
	}
	link, err := (cli.Broker{NATS: url, Creds: p.creds, Wait: 10 * time.Second}).Connect(ctx, "bench", cli.Log{Level: "warn"}.New())
	if err != nil {
		return r, err
	}
	defer link.Close()
	auth, err := link.Authority(ctx)
	if err != nil {
		return r, err
	}
	if c.listen != nil {
		if err := c.listen(link.NATS(), spec); err != nil {
			return r, err
		}
	}
	until := spec.Steps
	if c.leave {
		spec.Steps += 1000
	}
	rec, err := worker.NewRecord(spec)
	if err != nil {
		return r, err
	}
	if rec, err = follow.Submit(ctx, link, auth, rec, 20*time.Second, cli.Waiting); err != nil {
		return r, err
	}
	results, outs := make([]worker.Measured, workers), make([]*json.Decoder, workers)
	route := []string{"--direct", direct}
	if direct == "copied" {
		route = []string{"--direct", "shared", "--copied"}
	}
	crowd := max(1, c.crowd)
	for i := 0; i < workers; i += crowd {
		name, n := fmt.Sprintf("worker-%d", i+1), min(crowd, workers-i)
		args := append([]string{"worker", "bench", "--nats", url, "--job", spec.Name, "--name", name, fmt.Sprint("--count=", n), "--wait=5m",
			fmt.Sprint("--until=", until), "--warmup", fmt.Sprint(warmup(until)), "--log-level", "warn"}, route...)
		var out io.ReadCloser
		if err := p.start(&out, append(args, c.notes(name, spec)...)...); err != nil {
			return r, err
		}
		lines := json.NewDecoder(out)
		for k := range n {
			outs[i+k] = lines
		}
	}
	busy := p.watch()
	for i, out := range outs {
		if err := out.Decode(&results[i]); err != nil {
			busy.end()
			return r, fmt.Errorf("worker %d: %w", i+1, err)
		}
	}
	busy.end()
	totals, err := cluster.StatsOf(ctx, link.NATS(), rec)
	if err != nil {
		return r, err
	}
	r = summarize(params, workers, c.Servers, until, results, totals)
	r.Direct, r.Extra, r.CPU = way, extra(rec, until, results, totals), perStep(busy, results)
	return r, nil
}

// watch starts sampling the CPU time of all processes that p has started.
func (p *procs) watch() *procWatch {
	var pids []int
	for _, cmd := range p.cmds {
		pids = append(pids, cmd.Process.Pid)
	}
	seen := map[int]int{} // the last CPU time read for each process ID, so that exited processes still count
	m := &procWatch{of: func(pid int) int {
		seen[pid] = max(seen[pid], worked(pid))
		return seen[pid]
	}}
	m.begin(pids)
	return m
}

// perStep returns the CPU time of a step in milliseconds, over the period in which all workers were measuring.
func perStep(busy *procWatch, ms []worker.Measured) float64 {
	from, to := ms[0].Since, ms[0].Since.Add(ms[0].Wall)
	for _, m := range ms {
		if m.Since.After(from) {
			from = m.Since
		}
		if end := m.Since.Add(m.Wall); end.Before(to) {
			to = end
		}
	}
	took, ok := busy.grown(from, to)
	if steps := float64(ms[0].Steps) * float64(to.Sub(from)) / float64(ms[0].Wall); ok && steps > 0 {
		return took / steps
	}
	return 0
}

// extra returns the tensor bytes that were sent, divided by the bytes that the steps need. made is the number of steps.
func extra(rec *job.Record, made uint64, workers []worker.Measured, totals []cluster.ShardStats) float64 {
	pipe, err := plan.Compile(rec)
	if err != nil {
		return math.NaN() // This cannot happen, because the job has run.
	}
	push, pull := pipe.StepBytes()
	up, model, n := float64(push), float64(pull), float64(len(workers))
	steps := float64(made)
	var sent float64
	for _, w := range workers {
		sent += float64(w.Pushed)
	}
	for _, t := range totals {
		sent += float64(t.BytesOut)
	}
	if !pipe.Broadcast {
		return sent / (n * (up + model) * steps)
	}
	// The shards count a broadcast of the parameters once, so add the copies that the other n-1 workers receive. The
	// needed bytes cover steps+1 models, because each worker also pulls the initial parameters.
	return (sent + (n-1)*model*steps) / (n * (up*steps + model*(steps+1)))
}

// summarize converts the measurements of workers and shards into means per step.
func summarize(params, workers, servers int, steps uint64, ms []worker.Measured, totals []cluster.ShardStats) stepResult {
	r := stepResult{Params: params, Workers: workers, Servers: servers, Steps: ms[0].Steps}
	n := float64(len(ms))
	var took []float64
	for _, m := range ms {
		for _, d := range m.Took {
			took = append(took, 1e3*d.Seconds())
		}
		per := 1e-6 / float64(m.Steps)
		r.Step += float64(m.Wall) * per / n
		r.Encode += float64(m.Encode) * per / n
		r.Decode += float64(m.Decode) * per / n
		r.MBPerSec += float64(m.Bytes) / 1e6 / m.Wall.Seconds()
	}
	var skew, applied float64
	for _, t := range totals {
		r.Update += float64(t.UpdateNanos) * 1e-6 / float64(steps) / float64(servers)
		skew += float64(t.SkewNanos) * 1e-6
		applied += float64(t.Applied)
	}
	if applied > 0 {
		r.Wait = skew / applied
	}
	r.setStep(r.Step)
	if r.P99, r.median = p99(ms[0].Took), r.Step; len(took) > 0 {
		r.median = stats.Median(took)
	}
	return r
}

// setStep sets the time of a step, and what follows from it.
func (r *stepResult) setStep(ms float64) {
	r.Step, r.StepsPerSec = ms, 1e3/ms
	r.Wire = max(0, ms-r.Encode-r.Decode-r.Update-r.Wait)
}

// procs is a group of child processes that run this program and are killed together.
type procs struct {
	ctx     context.Context
	cmds    []*exec.Cmd
	program string // the executable to run; empty means this program
	creds   string // the credentials file of all processes, if any
}

// useKeys creates a cluster's keys in dir for the processes that start from now on, and returns the broker's flags.
func (p *procs) useKeys(dir string) ([]string, error) {
	folder, err := keys.Create(dir, keys.Options{Addresses: []string{"127.0.0.1"}}) // --nats overrides the address
	if err != nil {
		return nil, err
	}
	p.creds = folder.Path(keys.Server)
	return []string{"--keys", folder.Path(keys.Brokers)}, folder.Close()
}

// broker starts a broker on a free port and returns its URL.
func (p *procs) broker(dir string, flags ...string) (string, error) {
	var errs io.ReadCloser
	cmd, err := p.command(append([]string{"broker", "--port=-1", "--dir", dir, "--log-level", "warn"}, flags...)...)
	if err != nil {
		return "", err
	}
	if errs, err = cmd.StderrPipe(); err != nil {
		return "", err
	}
	if err := cmd.Start(); err != nil {
		return "", err
	}
	p.cmds = append(p.cmds, cmd)
	lines := bufio.NewScanner(errs)
	for lines.Scan() {
		if url, ok := strings.CutPrefix(lines.Text(), "broker at "); ok {
			go io.Copy(os.Stderr, errs) // until the broker ends
			return url, nil
		}
		fmt.Fprintln(os.Stderr, lines.Text())
	}
	return "", errors.New("the broker did not start")
}

func (p *procs) command(args ...string) (*exec.Cmd, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this program: %w", err)
	}
	cmd := exec.CommandContext(p.ctx, cmp.Or(p.program, self), args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	if p.creds != "" {
		cmd.Env = append(os.Environ(), "TRIBUTARY_CREDS="+p.creds)
	}
	cmd.WaitDelay = 10 * time.Second
	cmd.SysProcAttr = proc.OwnGroup()
	return cmd, nil
}

// start starts a process. If out is not nil, *out becomes the process's standard output.
func (p *procs) start(out *io.ReadCloser, args ...string) error {
	cmd, err := p.command(args...)
	if err != nil {
		return err
	}
	cmd.Stderr = os.Stderr
	if out != nil {
		if *out, err = cmd.StdoutPipe(); err != nil {
			return err
		}
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	p.cmds = append(p.cmds, cmd)
	return nil
}

// end kills the processes in reverse order, and waits for them.
func (p *procs) end() {
	for _, cmd := range slices.Backward(p.cmds) {
		cmd.Process.Kill() // A benchmark has no state that needs a clean shutdown.
		cmd.Wait()         // The error only says that the process was killed.
	}
}
