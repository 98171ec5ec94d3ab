// Package up implements the command up, which runs a whole job on one machine.
package up

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/frontend/results"
	"tributary/cmd/internal/frontend/serve"
	"tributary/cmd/internal/frontend/webcmd"
	"tributary/cmd/internal/local/proc"
	"tributary/cmd/internal/local/rundir"
	"tributary/comm"
	"tributary/comm/broker"
	"tributary/internal/base/arguments"
	"tributary/internal/base/shell"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
	"tributary/worker"
)

// Cmd is the command `up`, which runs a whole job on this machine.
type Cmd struct {
	jobflags.Flags
	RunFlags
	Resume string `help:"Resume the run in this folder; --set steps=N makes it longer." type:"existingdir" placeholder:"DIR"`
	From   string `help:"With --resume: return to the checkpoint at this step, or to the start." placeholder:"STEP|start"`
	Seeds  int    `help:"Run the job this many times with different seeds, and print mean and spread." default:"1" placeholder:"N"`
	follow.SpentFlag
}

// RunFlags are the flags that control how a job runs on this machine. The commands `up` and `tune` share them.
type RunFlags struct {
	Dir       string     `help:"Folder for everything the run writes (default: runs/NAME-TIME)." type:"path" placeholder:"DIR"`
	Processes bool       `help:"Run every server and worker as a separate process."`
	NATS      string     `name:"nats" help:"Use this NATS broker instead of an embedded one; it must have JetStream." placeholder:"URL"`
	Token     cli.Secret `help:"Token of the broker at --nats, or @FILE." placeholder:"TOKEN"`
	Creds     string     `help:"Use the brokers in this administrator's credentials file, or authenticate with it at --nats." type:"existingfile" placeholder:"FILE"`
	Plain     bool       `help:"Plain lines instead of a progress bar, also on a terminal."`
	Web       bool       `help:"Serve a live page of the run for a browser."`
	rundir.OutputFlags
	webcmd.PageFlags
	cli.TrialCommand
}

// external reports whether the run uses a broker other than its embedded one.
func (f *RunFlags) external() bool { return cli.Broker{NATS: f.NATS, Creds: f.Creds}.NamesCluster() }

// Run trains until the job has ended; a signal stops it with a checkpoint.
func (c *Cmd) Run(ctx context.Context) error {
	if c.Resume != "" {
		return c.resume(ctx)
	}
	if c.From != "" {
		return errors.New("--from selects a checkpoint of an earlier run: name its folder with --resume")
	}
	if c.SpentRounds != nil {
		return errors.New("--spent-rounds is about an earlier run: name its folder with --resume")
	}
	spec, err := c.Load()
	if err != nil {
		return err
	}
	if c.Print {
		return c.PrintSubmitted(spec)
	}
	if meant := c.Suggest(); meant != nil {
		fmt.Fprintln(cli.Out, "warning:", meant.Local())
	}
	if c.Seeds > 1 {
		return c.repeat(ctx, spec)
	}
	u, err := c.Prepare(spec)
	if err != nil {
		return err
	}
	return u.Begin(ctx, c.Dir)
}

// Begin runs a new job in the folder dir. If the run fails before its first server starts, as it does for a wrong
// --nats, Begin removes the run's files, so that the corrected command can use the same folder.
func (u *Runner) Begin(ctx context.Context, dir string) (err error) {
	undo := rundir.PrepareUndo(dir)
	if u.dir, err = u.cmd.Create(dir, u.spec, "tributary up"); err != nil {
		return err
	}
	if err = u.whole(ctx); err != nil && !u.started && !errors.Is(err, cli.ErrStopped) {
		undo(u.dir)
	}
	return err
}

// Prepare loads the job's data, compiles the job and checks that it can run here, without writing any file. It returns
// the Runner for the job.
func (c *Cmd) Prepare(spec *job.Spec) (*Runner, error) {
	if err := worker.CheckCommand(spec, c.Command); err != nil {
		return nil, err
	}
	if !arguments.IsWhole(spec.Search.Command) { // Messages show the command as it was typed.
		spec.Search.Command = slices.Concat(spec.Search.Command[:1], c.Command[1:])
	}
	if _, err := c.TrialRunner(""); err != nil {
		return nil, err
	}
	if c.Web {
		l, _, err := c.Listen(c.Page, webcmd.ExtraPorts, c.Token)
		if err != nil {
			return nil, err
		}
		if err := l.Close(); err != nil {
			return nil, err
		}
	}
	u, err := c.compile(spec)
	if c.Resume != "" {
		return u, rundir.ExplainMissingFile(c.Resume, err)
	}
	return u, c.ExplainMissingFile(err)
}

func (c *Cmd) compile(spec *job.Spec) (*Runner, error) {
	task, err := worker.NewTask(spec)
	if err != nil {
		return nil, err
	}
	spec.Data = task.Spec.Data // It has the scaling, and the label may have turned out to be continuous.
	if c.Resume == "" {
		if err := task.CheckData(); err != nil {
			return nil, err
		}
	}
	if err := task.CheckTeacher(); err != nil {
		return nil, err
	}
	rec, err := task.Record()
	if err != nil {
		return nil, err
	}
	if err := rec.CheckPrivateSchema(); err != nil && c.Resume == "" { // The submission would refuse it only after the folder is made.
		return nil, err
	}
	if c.Resume == "" && c.Combined != nil {
		rec = plan.WithNodeIntervals(rec, c.Combined.Given)
		spec.Checkpoint.Every, spec.Eval.Every = rec.Spec.Checkpoint.Every, rec.Spec.Eval.Every // The run's folder stores spec.
	}
	pipe, err := plan.Compile(rec)
	if err != nil {
		return nil, jobflags.PrefixError("job", err)
	}
	if err := fits(pipe, c.Processes, cli.Memory()); err != nil {
		return nil, err
	}
	u := &Runner{cmd: c, spec: spec, task: task, rec: rec, pipe: pipe, show: follow.NewProgress(c.Plain)}
	u.show.Unit = jobflags.StepUnit(spec)
	u.show.SetJob(spec)
	return u, nil
}

// fits returns an error if the job needs more memory than the machine has. The argument have is the machine's memory in
// bytes, or 0 if that is unknown.
func fits(p *plan.Pipeline, processes bool, have int64) error {
	need := p.Together(processes)
	if have == 0 || need <= have {
		return nil
	}
	s := *p.Spec
	text := fmt.Sprintf("the job takes about %s of memory (%d parameters, servers: %d, workers: %d), and there are %s here: want ", plan.Rounded(need), p.Layout.P, p.Servers, s.Workers, plan.Rounded(have))
	fewer := *p
	if fewer.Spec, s.Workers = &s, 1; fewer.Together(processes) <= have {
		text += "fewer workers, which serve the same ranks (--set workers=1"
		if s.Ranks == 0 && !s.Kind().HasRounds() { // The number of ranks defaults to that of workers, so keep it fixed.
			text += fmt.Sprintf(" --set ranks=%d", p.Ranks)
		}
		text += "), "
	}
	return errors.New(text + "a smaller model, or a cluster of several machines")
}

// Runner runs one job on this machine: it starts the broker, servers and workers, shows the progress and saves the
// results.
type Runner struct {
	cmd    *Cmd
	spec   *job.Spec
	task   *worker.Task
	rec    *job.Record
	pipe   *plan.Pipeline
	dir    string
	log    *slog.Logger
	show   *follow.Progress
	broker *broker.Broker // nil with --nats
	link   *cli.Link      // this command's own connection
	result *results.Model // set once the job has ended

	started bool // The run's servers have been started.
}

// whole locks the run's folder and runs the job in it.
func (u *Runner) whole(ctx context.Context) error {
	unlock, err := rundir.Lock(u.dir)
	if err != nil {
		return err
	}
	log, closeLog, err := cli.LogFile(filepath.Join(u.dir, rundir.LogFile))
	if err != nil {
		return errors.Join(err, unlock())
	}
	u.log = log
	u.announce()
	return errors.Join(u.run(ctx), closeLog(), unlock())
}

// announce prints what the run is about to do, and logs which examples are held out for testing.
func (u *Runner) announce() {
	s := u.spec
	how := "in one process"
	if u.cmd.Processes {
		how = "as processes"
	}
	if s.Search.RunsCommand() {
		u.show.Printf("job %s: %d trials of %s; search method %s; output in %s", s.Name, s.Search.Trials, shell.Join(u.cmd.Command), s.Search.By, u.trialsDir())
	} else if s.IsSearch() {
		on := ""
		if u.task.World == nil && s.Data.Name != "none" {
			on = fmt.Sprintf(" on %s, validated on %v %% of the %d training examples", u.task.Train.Name, 100*s.Search.Holdout, u.task.Train.N)
		}
		u.show.Printf("job %s: %d trials of %s%s; search method %s", s.Name, s.Search.Trials, u.modelName(), on, s.Search.By)
	} else if w := u.task.World; w != nil {
		u.show.Printf("job %s: %s in %s (rollouts of %d %s), %s, %s, %d %ss", s.Name, u.modelName(), s.World.Name, w.Units, w.Unit, s.Loss.Rule, s.Optimizer.Rule, s.StepCount(), u.show.Unit)
	} else if s.Model.Kind == job.NoModel && s.Data.Name == "none" {
		u.show.Printf("job %s: %s, %s, %d steps", s.Name, u.modelName(), s.Optimizer.Rule, s.Steps)
	} else {
		u.show.Printf("job %s: %s on %s (%d training, %d test examples), %s, %d %ss", s.Name, u.modelName(), u.task.Train.Name, u.task.Train.N, u.task.Test.N,
			cmp.Or(s.Decentralized.Rule, s.Optimizer.Rule), s.StepCount(), u.show.Unit)
	}
	if summary := u.task.DataSummary(); summary != "" {
		u.show.Printf("%s", summary)
	}
	if s.IsSearch() {
		u.show.Printf("%d trials are chosen at a time, and %d workers run them, %s", u.pipe.Ranks, s.Workers, how)
	} else {
		backups := ""
		if s.HasBackups() {
			backups = " with backups"
		}
		u.show.Printf("%d parameters in %d shards%s; %d parameter servers, %d workers for %d ranks, %s", u.pipe.Layout.P, u.pipe.Shards, backups, len(u.servers()), s.Workers, u.pipe.Ranks, how)
	}
	for _, text := range u.pipe.RuleWarnings() {
		u.show.Printf("warning: %s", text)
	}
	for _, text := range append(u.task.Warnings(), jobfile.SearchWarnings(s)...) {
		u.show.Printf("warning: %s", text)
	}
	u.log.Info("run", "job", s.Name, "seed", s.Seed, "parameters", u.pipe.Layout.P, "shards", u.pipe.Shards)
	if decided := u.task.Summary.Changes(); len(decided) > 0 {
		u.log.Info("data", "decided", decided)
	}
	if sp := u.task.Split; sp != nil {
		u.log.Info("split", "seed", s.Seed, "test", sp.Test, "train", sp.Train)
	}
}

func (u *Runner) modelName() string {
	if u.spec.Model.Kind == job.NoModel {
		return u.spec.Loss.Rule
	}
	m, err := u.task.NewModel()
	if err != nil {
		return u.spec.Model.Kind
	}
	return m.Name()
}

// run starts the cluster and the workers, follows the job and saves its model. The processes outlive ctx, so that a
// signal can first stop the job with a checkpoint.
func (u *Runner) run(ctx context.Context) error {
	life, kill := context.WithCancel(context.WithoutCancel(ctx))
	defer kill()
	parts := proc.NewSupervisor(life, u.log, len(u.servers())+u.spec.Workers)
	err := u.start(ctx, parts)
	if err == nil {
		err = u.watched(life, func() error { return u.follow(ctx, parts) })
	}
	kill()
	err = errors.Join(err, parts.Wait())
	if u.link != nil {
		err = errors.Join(err, u.link.Close())
	}
	if u.broker != nil {
		err = errors.Join(err, u.broker.Close())
	}
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		u.show.Printf("stopped before the job began; nothing to save")
		return cli.ErrStopped
	}
	return err
}

// start starts the broker and the servers, submits the job and starts its workers.
func (u *Runner) start(ctx context.Context, parts *proc.Supervisor) error {
	url, token := u.cmd.NATS, u.cmd.Token
	if !u.cmd.external() {
		var err error
		if u.broker, err = broker.Start(broker.Options{StoreDir: rundir.StoreOfUp(u.dir), OwnToken: broker.TokenOfRun, Logger: u.log}); err != nil {
			return err
		}
		url, token = u.broker.URL(), cli.Secret(u.broker.Token())
		if err := rundir.WritePort(u.dir, url); err != nil {
			return err
		}
	}
	h := serve.Host{URL: url, Token: token, Creds: u.cmd.Creds, Broker: u.broker, Log: u.log}
	if !u.cmd.Processes && u.broker != nil {
		h.Tensors = comm.NewMemory()
	}
	var err error
	if u.link, err = h.Connect(ctx, "up"); err != nil {
		return err
	}
	auth, err := u.link.Authority(ctx)
	if err != nil {
		return err
	}
	if u.cmd.external() && u.cmd.Resume == "" {
		// Refuse a broker that already has servers, because the job could be placed on them.
		if nodes, err := admin.Nodes(ctx, auth); err != nil || len(nodes) > 0 {
			return errors.Join(err, fmt.Errorf("the broker at %s has servers already (%s), and tributary up brings its own: submit the job to them with tributary submit, or leave out --nats and TRIBUTARY_NATS (or --creds)",
				comm.Redact(u.link.NATS().ConnectedUrl()), strings.Join(nodes, ", ")))
		}
	}
	var was *job.Spec // It stays nil unless this command changes the job.
	fresh := u.cmd.Resume == ""
	if !fresh {
		if err := u.restoreOutdated(ctx, auth); err != nil {
			return err
		}
		if was, err = u.amend(ctx, auth); err != nil {
			return err
		}
		if fresh, err = u.awaitsStart(ctx, auth); err != nil {
			return err
		}
	}
	u.started = true
	for _, name := range u.servers() {
		u.startServer(parts, h, name)
	}
	placed, err := follow.Submit(ctx, u.link, auth, u.rec, time.Minute, u.show.Wait)
	if err != nil {
		return err
	}
	u.rec = placed
	// Recompile from the stored record. The number of rounds in one step depends on the job's settings at its first
	// submission, and after --resume with --set only the stored record still has those.
	if u.spec.IsDecentralized() {
		if u.pipe, err = plan.Compile(placed); err != nil {
			return err
		}
		u.warnOfSteps(was)
	}
	if !fresh {
		if err := u.charge(ctx, auth); err != nil {
			return err
		}
		if err := u.goOn(ctx, auth); err != nil {
			return err
		}
	}
	for i := range u.spec.Workers {
		u.startWorker(parts, h, fmt.Sprintf("worker-%d", i+1))
	}
	return nil
}

// warnOfSteps prints the warnings that depend on the rounds in one step of a decentralized job. was is the
// specification that this command has changed, or nil.
func (u *Runner) warnOfSteps(was *job.Spec) {
	if u.pipe.Warning != "" {
		u.show.Printf("warning: %s", u.pipe.Warning)
	}
	if was == nil {
		return
	}
	for _, text := range jobflags.IntervalWarnings(was, u.pipe) {
		u.show.Printf("warning: %s", text)
	}
}

// Help returns the examples that the command's help shows.
func (*Cmd) Help() string {
	return `Examples:

  tributary up --web
  tributary up --data my.csv --set steps=2000
  tributary up --data my.csv --label class --set strategy=FedAdam`
}
