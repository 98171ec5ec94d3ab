// Package simulate implements the commands simulate and faults, which run whole jobs in one process.
package simulate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/frontend/results"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/base/shell"
	"tributary/internal/builtin/curves"
	"tributary/internal/core/watch"
	"tributary/internal/sim/federated"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/measure"
	"tributary/worker"
)

// compared lists the strategies that the built-in example compares.
var compared = []string{"FedAvg", "FedYogi"}

// Cmd is the command `simulate`, which runs a federated or decentralized job in this process.
type Cmd struct {
	jobflags.Flags
	Dir    string `help:"Folder for what the run writes (default: runs/NAME-TIME)." type:"path" placeholder:"DIR"`
	Seeds  int    `help:"Run the job with this many seeds and summarise the results." default:"1"`
	Resume string `help:"Resume the run in this folder; the result is the same as without the interruption." type:"path" placeholder:"FOLDER"`
	Replay string `help:"Replay the participants of each round from this decisions.jsonl, and compare the parameters with those of the run that wrote it." type:"path" placeholder:"FILE"`
	Cores  int    `help:"Clients trained in parallel; does not change the result (default: all cores)." placeholder:"N"`
	Plain  bool   `help:"Plain lines instead of a progress bar, also on a terminal."`
	rundir.OutputFlags
}

// FlagsWithoutVariables lists the job flags that are not read from the environment. Users set TRIBUTARY_DATA for other
// commands, and it must not change their simulations.
func (*Cmd) FlagsWithoutVariables() []string { return []string{"data", "print"} }

// Help returns the examples that the command's help shows.
func (*Cmd) Help() string {
	return `Without a job file or a strategy, it compares FedAvg and FedYogi. Examples:

  tributary simulate --data my.csv --label class --set strategy=FedAdam
  tributary simulate --set decentralized.rule=dsgd`
}

// simulated holds the state of one simulated job. The command runs several if it compares strategies or seeds.
type simulated struct {
	name   string // the name of the strategy or rule or, if there are several runs, of the run's folder
	spec   *job.Spec
	task   *worker.Task // set only while the run is in progress
	dir    string
	curves []curves.Measured // the model's curves, followed in a decentralized job by the worst node's
	became map[string]int    // how often clients had each outcome, such as counted or too late
	clock  float64           // the simulated time until the latest round committed, in seconds
	rundir.Summary
}

// Run simulates the job or, without a job file, the built-in job with each of two strategies. A signal ends the
// simulation after the current round, and all completed rounds are saved.
func (c *Cmd) Run(ctx context.Context) error {
	if c.Print && c.Resume == "" {
		spec, err := c.load()
		if err != nil {
			return err
		}
		return jobflags.Print(spec)
	}
	runs, err := c.runs()
	if err != nil {
		return err
	}
	if meant := c.Suggest(); meant != nil {
		fmt.Fprintf(cli.Out, "warning        %s\n", meant.Local())
	}
	if c.Resume != "" {
		leave, err := rundir.EnterWorkdir(runs[0].dir, runs[0].spec)
		if err != nil {
			return err
		}
		defer leave()
	}
	if c.Cores <= 0 {
		c.Cores = runtime.GOMAXPROCS(0)
	}
	cut := false // whether a signal has interrupted a run
	for i, r := range runs {
		if err := c.simulate(ctx, r); err != nil {
			return fmt.Errorf("%s: %w", r.name, err)
		}
		if cut = r.State != watch.Finished; cut {
			if runs = runs[:i+1]; r.Digest == "" {
				runs = runs[:i]
			}
			break
		}
	}
	if len(runs) == 0 {
		fmt.Println("stopped before the first round ended; nothing to save")
		return cli.ErrStopped
	}
	if err := c.sumUp(runs); err != nil {
		return err
	}
	if cut && runs[0].spec.IsFederated() {
		fmt.Fprintf(cli.Out, "resume with    tributary simulate --resume %s\n", shell.Quote(c.Dir))
	}
	if c.Replay != "" && !cut {
		if err := sayReplayed(c.Replay); err != nil {
			return err
		}
	}
	for _, r := range runs {
		if len(runs) > 1 {
			fmt.Printf("digest         %s  %s\n", r.Digest, r.name)
		} else {
			fmt.Printf("digest         %s\n", r.Digest)
		}
	}
	if cut {
		return cli.ErrStopped
	}
	return nil
}

// sayReplayed prints, after --replay, whether the parameters were verified. That needs digests in the replayed file.
func sayReplayed(file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if bytes.Contains(text, []byte(`"digest":`)) {
		fmt.Println("replay         the same parameters after every round")
	} else {
		fmt.Println("replay         the file has no digests (clusters write none): compare this digest with the digest of the cluster's model")
	}
	return nil
}

// simulate runs one job and saves its results. If ctx ends before the first round completes, nothing is saved and
// r.Digest stays empty.
func (c *Cmd) simulate(ctx context.Context, r *simulated) (err error) {
	if r.State == watch.Finished { // --resume found this run finished, so only load its curves.
		fmt.Printf("%s has finished after %d rounds%s\n", r.name, r.Step, results.MeasuresClause(r.AllMeasures()))
		return federated.ReadRounds(r.dir, func(x *watch.Round) error { r.note(x); return nil })
	}
	unlock, err := rundir.Lock(r.dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unlock()) }()
	if r.task == nil {
		if r.task, err = worker.NewTask(r.spec); err != nil {
			return rundir.ExplainMissingFile(r.dir, err)
		}
	}
	defer func() { r.task = nil }() // This frees the task's data.
	if summary := r.task.DataSummary(); summary != "" {
		fmt.Printf("data           %s\n", summary)
	}
	for _, text := range r.task.Warnings() {
		fmt.Printf("warning        %s\n", text)
	}
	if r.spec.HasFragments() {
		return c.simulateLearners(ctx, r)
	}
	if err := r.announce(); err != nil {
		return err
	}
	show, begin, first := follow.NewProgress(c.Plain), time.Now(), uint64(0)
	show.Unit = "round"
	status := watch.Status{Job: r.spec.Name, State: watch.Running, Timeline: 1, Steps: r.spec.StepCount()}
	var last watch.Round
	before := func(x *watch.Round) error {
		last, first = *x, x.Round
		r.note(x)
		return nil
	}
	o := federated.Options{Cores: c.Cores, Dir: r.dir, Resume: c.Resume != "", Before: before, Replay: c.Replay}
	o.Warn = func(text string) { show.Printf("warning        %s", text) }
	o.Otherwise = func(made uint64, was int) {
		fmt.Printf("numerics       version %d from round %d on, %d before: the result is not bitwise identical to a run with one version\n", r.spec.Numerics(), made+1, was)
	}
	l, w, err := federated.Run(ctx, r.task, o, func(x *watch.Round) error {
		last = *x
		r.note(x)
		status.Step, status.Loss, status.StepsPerSec = x.Round, x.Loss, float64(x.Round-first)/time.Since(begin).Seconds()
		status.Privacy = x.Privacy
		if all := x.Measured(); len(all) > 0 {
			status.Measures = all
		}
		show.Status(&status)
		return nil
	})
	if stopped := ctx.Err() != nil && errors.Is(err, ctx.Err()); err != nil && !stopped {
		return err
	}
	if last.Round == 0 {
		return nil
	}
	show.Done(&status)
	return r.save(l, w, &last, time.Since(begin))
}

// announce prints, before a run starts, its participants, its method and the memory that it needs.
func (r *simulated) announce() error {
	s := r.spec
	if s.IsDecentralized() {
		r.announceNetwork()
		return nil
	}
	rec, err := r.task.Record()
	if err != nil {
		return err
	}
	pipe, err := plan.CompileAlone(rec)
	if err != nil {
		return err
	}
	memory, err := federated.MemoryOf(r.task)
	if err != nil {
		return err
	}
	f := &s.Federated
	least, most := r.sizes()
	who := fmt.Sprintf("%d of them", f.Trained())
	if s.IsPrivate() {
		who += " on average"
	} else if s.Places() > f.Trained() {
		who = fmt.Sprintf("%d of them asked and %d counted", s.Places(), f.Trained())
	}
	have := fmt.Sprintf("%d to %d of %d examples of %s", least, most, r.task.Train.N, s.Data.Name)
	if w := r.task.World; w != nil {
		have = fmt.Sprintf("rollouts of %d %s of %s", w.Units, w.Unit, s.World.Name)
	}
	fmt.Printf("%s: %d clients with %s, %s in each of %d rounds\n", r.name, f.Clients, have, who, s.StepCount())
	fmt.Printf("pipeline       %s\nmemory         %v\n", pipe.Path(), memory)
	return nil
}

// sizes returns the smallest and the largest number of examples that a client or node has.
func (r *simulated) sizes() (least, most int) {
	least = len(r.task.Parts[0])
	for _, p := range r.task.Parts {
		least, most = min(least, len(p)), max(most, len(p))
	}
	return least, most
}

// note adds a round to the curves, counts the outcomes of its clients and advances the simulated time.
func (r *simulated) note(x *watch.Round) {
	t, m := float64(x.Round), &r.curves[0]
	if x.Privacy == nil { // A job with differential privacy records no loss.
		m.Steps, m.Loss = append(m.Steps, t), append(m.Loss, x.Loss)
	}
	if all := x.Measured(); len(all) > 0 {
		m.Of, m.AccSteps, m.Acc = all[0].Title, append(m.AccSteps, t), append(m.Acc, all[0].Value)
	}
	if x.Apart != nil {
		r.noteApart(x)
	}
	if r.became == nil {
		r.became = map[string]int{}
	}
	for _, d := range x.Clients {
		r.became[d.Outcome]++
	}
	r.clock = x.Time
}

// sayClients prints the outcomes of the invited clients, if the job simulates the time that clients take.
func (r *simulated) sayClients() {
	if r.clock == 0 || len(r.became) == 0 {
		return
	}
	text := fmt.Sprintf("%d counted", r.became[watch.Counted])
	for _, o := range []string{watch.Failed, watch.TooLate, watch.NotFinite} {
		if n := r.became[o]; n > 0 {
			text += fmt.Sprintf(", %d %s", n, o)
		}
	}
	fmt.Printf("clients        %s; the rounds would have taken %s\n", text, watch.Span(r.clock))
}

func (r *simulated) save(l *layout.Layout, w []float32, last *watch.Round, took time.Duration) error {
	measures, err := r.task.Outcome(w)
	if err != nil {
		return err
	}
	baseline, err := results.BaselineOf(r.task, w, measures)
	if err != nil {
		return err
	}
	rec, err := r.task.Record()
	if err != nil {
		return err
	}
	if r.Summary, err = rundir.SaveSimulation(r.dir, rundir.Simulation{Record: rec, Layout: l, Params: w, Last: last, Measures: measures, Baseline: baseline, Took: took}); err != nil {
		return err
	}
	fmt.Printf("%s after %d of %d rounds in %.1f s\n", r.State, last.Round, r.spec.StepCount(), took.Seconds())
	fmt.Println(results.MeasuresLine(measures, r.task.Tried()))
	for _, line := range results.Remarks(r.task, measures, baseline) {
		fmt.Println(line)
	}
	if last.Apart != nil {
		fmt.Printf("worst node     %v (consensus distance %.4f)\n", worstNode(last), last.Distance)
	}
	if last.Judged != nil {
		result := "no accuracy"
		if of := last.ClientMetrics; r.spec.Data.Regression {
			result = measure.List([]measure.Value{measure.RMSE.Of(of[measure.RMSE.Name]), measure.R2.Of(of[measure.R2.Name])})
		} else if last.ClientAccuracy != nil {
			result = measure.ClientAccuracy.Text(*last.ClientAccuracy)
		}
		fmt.Printf("of clients     %s (loss %.4f, %d clients on their own examples)\n", result, last.ClientLoss, last.Judges)
	}
	r.sayClients()
	if last.Privacy != nil {
		fmt.Printf("privacy        %v\n", last.Privacy)
	}
	fmt.Printf("model          %s\n", filepath.Join(r.dir, rundir.ModelFile))
	fmt.Printf("rounds         %s\n", filepath.Join(r.dir, watch.RoundsFile))
	return nil
}
