// Package launch implements the command run, which starts copies of a training script with a broker and a parameter
// server.
package launch

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/bridge/training"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/web"
	"tributary/cmd/internal/frontend/webcmd"
	"tributary/cmd/internal/launcher/machines"
	"tributary/cmd/internal/launcher/recovery"
	"tributary/cmd/internal/local/proc"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/base/loopback"
	"tributary/internal/base/shell"
)

// Cmd is the command `run`, which starts copies of a training script. It also starts a broker and a server, unless the
// flags name an existing cluster.
type Cmd struct {
	Nproc        int      `short:"n" help:"Number of copies of the script on this machine. With 0, a machine of a list only serves." default:"1" placeholder:"N"`
	Machines     string   `help:"Names or addresses of all machines that run this command, with commas, or @FILE. With --host, --nats, --join or --creds, it may be their number." placeholder:"LIST|M" env:"-"`
	Ranks        int      `help:"Ranks of a new job, unless its script sets ranks= (default: M × N × K)." placeholder:"R"`
	Bundle       int      `help:"Give each process K ranks, which it pushes as one gradient. Others share them if it is missing." placeholder:"K"`
	Replicas     int      `help:"With 2, a new job keeps each shard on two servers, and repeats no step when one fails, unless its script sets replicas= (default: 2 on three or more machines if that costs little, else 1)." placeholder:"1|2"`
	Job          string   `help:"Name of the job if the script gives none (default: the script's name)." placeholder:"NAME"`
	Dir          string   `help:"Folder for checkpoints and the broker's store (default: runs/JOB)." placeholder:"DIR"`
	Fresh        bool     `help:"Delete the job, or the jobs that the script has named, and start over. Other jobs in the folder stay." env:"-"`
	From         string   `help:"Resume the job in this file of tributary backup, unless the folder has the same or a later step; - is standard input." placeholder:"FILE" env:"-"`
	AcceptResult bool     `help:"Let the script take the result of a finished job instead of training again, and use a job that had other arguments." env:"-"`
	GPUs         []string `name:"gpus" help:"Give each process one of these GPUs, through CUDA_VISIBLE_DEVICES." placeholder:"GPU" env:"-"`
	MaxRestarts  *int     `help:"Maximum number of restarts of each process after a crash (default: 3; an hour of training resets the count)." placeholder:"N"`
	Drill        []int    `help:"Restart every process at these steps, and fail unless it computes the same again; then test a takeover." placeholder:"STEP" env:"-"`
	Host         string   `help:"Listen on this address for other machines, with TLS, and print their command. With a list of machines, this machine's entry." placeholder:"ADDRESS"`
	Plaintext    bool     `help:"Allow --host with --token, which has no TLS. The network can then read the token and all models."`
	Port         int      `help:"Port of the broker; the server takes the next (default: as in the last run, or a free one). With a list of machines, the first of four (default: 24222)." placeholder:"PORT"`
	Web          bool     `help:"Serve a live page of the run for a browser."`
	Python       string   `help:"Interpreter of the script (default: the one that has the package installed, or python3)." placeholder:"PROGRAM"`
	EOF          bool     `name:"until-eof" help:"Run no script: print the broker's address and serve until standard input ends." hidden:"" env:"-"`
	Script       []string `arg:"" optional:"" passthrough:"partial" help:"A Python script or another executable file, and its arguments."`

	UntilFinished bool `help:"With a list of machines: wait for lost machines or their replacements, resume or restore the job, and keep trying a script that fails only here."`
	MinMachines   int  `help:"With a list of machines: start or restore the job without the others once this many are present. The others join later, and the result is the same (default: all)." placeholder:"K"`

	// Notice is nil without the flag.
	Notice *time.Duration `help:"The time from SIGTERM to the loss of this machine. A script may use it for its last save, and a machine of a list finishes its step if that leaves enough for the move (default: 25s)." placeholder:"DURATION"`

	// StepTimeout is nil without the flag.
	StepTimeout *time.Duration `help:"Restart a process that holds a step for this long, such as 30m; 0s means never. It sets timeouts.step of the job." placeholder:"TIME"`

	rundir.OutputFlags
	webcmd.PageFlags
	cli.Broker
	cli.Trust

	named        bool           // --job was given
	trainers     int            // machines that train, by --machines; 0 without that flag
	list         machines.List  // nil unless --machines is a list
	place        training.Place // set when the machines of a list have met
	machineRanks int            // the ranks of each machine that they have agreed on
}

// joins reports whether the flags name an existing cluster, which `tributary run` then uses instead of starting one.
func (c *Cmd) joins() bool { return c.NamesCluster() }

// ignoredFlags returns a warning if --port or --dir has no effect because an existing cluster is used, or else "".
func (c *Cmd) ignoredFlags() string {
	var flags []string
	if c.Port != 0 {
		flags = append(flags, "--port")
	}
	if c.Dir != "" {
		flags = append(flags, "--dir")
	}
	if len(flags) == 0 || !c.joins() {
		return ""
	}
	return fmt.Sprintf("warning: ignoring %s, because --nats, --join or --creds (or a variable such as TRIBUTARY_NATS) names a cluster that exists", strings.Join(flags, " and "))
}

// complete checks the flags and fills in their defaults.
func (c *Cmd) complete() error {
	if len(c.Script) > 0 && c.Script[0] == "--" {
		c.Script = c.Script[1:]
	}
	if err := c.parseMachines(); err != nil {
		return err
	}
	switch {
	case len(c.Script) == 0 && !c.EOF:
		return errors.New("the script is missing, as in: tributary run -n 4 train.py")
	case c.Nproc < 0 || c.Nproc == 0 && c.list == nil:
		return fmt.Errorf("-n %d: want 1 or more processes", c.Nproc)
	case c.GPUs != nil && (len(c.GPUs) < c.Nproc || slices.Contains(c.GPUs, "")):
		return fmt.Errorf("--gpus %s: want a GPU for each of the %d processes; name one twice to share it",
			strings.Join(c.GPUs, ","), c.Nproc)
	case c.UntilFinished && c.list == nil:
		return errors.New("--until-finished waits for the other machines of a list, and this command has no list")
	case c.UntilFinished && c.Fresh:
		return errors.New("a scheduler repeats a command with --until-finished, and --fresh would delete the job each time: " +
			"leave out --fresh, and start over under another --job")
	case c.Fresh && cmp.Or(os.Getenv("SLURM_RESTART_COUNT"), "0") != "0":
		return errors.New("SLURM has requeued this command, and --fresh would delete what it has trained: submit it without --fresh to resume")
	case c.MinMachines != 0 && c.list == nil:
		return errors.New("--min-machines starts with a part of a list of machines, and this command has no list")
	case c.notice() < 0:
		return fmt.Errorf("--notice %v: want a time such as 2m, or 0s to begin the move at once", c.notice())
	case c.Ranks < 0:
		return fmt.Errorf("--ranks %d: want 1 or more", c.Ranks)
	case c.Bundle < 0:
		return fmt.Errorf("--bundle %d: want 1 or more", c.Bundle)
	case c.Bundle > 0 && c.Ranks%c.Bundle != 0:
		return fmt.Errorf("--bundle %d does not divide --ranks %d: want %[1]d ranks for each process", c.Bundle, c.Ranks)
	case c.Replicas < 0 || c.Replicas > 2:
		return fmt.Errorf("--replicas %d: want 1 or 2", c.Replicas)
	case c.Replicas == 2 && len(c.list) < 2 && !c.joins():
		return errors.New("--replicas 2 needs two servers, and this command starts one: list two or more machines in --machines, or name a cluster with --nats")
	case c.StepTimeout != nil && *c.StepTimeout != 0 && *c.StepTimeout < time.Second:
		return fmt.Errorf("--step-timeout %v: want 1s or more, or 0s for never", *c.StepTimeout)
	case c.maxRestarts() < 0:
		return fmt.Errorf("--max-restarts %d: want 0 or more", c.maxRestarts())
	case c.joins() && c.Host != "":
		return errors.New("--host starts a cluster, and --nats, --join or --creds (or their TRIBUTARY_ variables) name one that exists: leave out one of them")
	case c.joins() && c.From != "":
		return errors.New("--from does not restore into the cluster that --nats, --join or --creds names: unpack the backup with tar -x in a server's folder, and run tributary restore")
	case c.joins() && c.Fresh:
		return errors.New("--fresh does not delete jobs of the cluster that --nats, --join or --creds names: start over with tributary delete JOB")
	case c.Nproc > 1 && c.CredsFile().WorkerName() != "":
		return fmt.Errorf("-n %d: %s allows only one worker; use -n 1, or a file from tributary keys DIR --add NAME --pool", c.Nproc, c.Creds)
	case c.Job != "" && c.Job != jobNameOf(c.Job):
		return fmt.Errorf("--job %q: want up to 63 lower-case letters, digits, - and _, such as %s", c.Job, jobNameOf(c.Job))
	}
	if c.named = c.Job != ""; !c.named && len(c.Script) > 0 {
		c.Job = jobNameOf(strings.TrimSuffix(filepath.Base(c.Script[0]), filepath.Ext(c.Script[0])))
	}
	if c.list == nil { // The machines of a list first compare their -n.
		c.Ranks = cmp.Or(c.Ranks, max(1, c.trainers)*c.localRanks())
	}
	c.Dir = cmp.Or(c.Dir, filepath.Join("runs", c.Job))
	return c.checkDrill()
}

// localRanks returns the number of ranks that keep this machine's processes busy.
func (c *Cmd) localRanks() int { return c.Nproc * max(1, c.Bundle) }

var notInJobName = regexp.MustCompile(`[^a-z0-9_-]+`)

// jobNameOf turns any text into a valid job name.
func jobNameOf(text string) string {
	name := strings.TrimLeft(notInJobName.ReplaceAllString(strings.ToLower(text), "-"), "-_")
	return cmp.Or(name[:min(len(name), 63)], "job")
}

type launcher struct {
	system   system
	cmd      *Cmd
	out      *console
	log      *slog.Logger
	parts    *proc.Supervisor
	cluster  *runCluster
	backup   *recovery.BackupFile // of --from, in a run without a list
	drill    drill
	outdated []string // the jobs that --fresh has yet to delete
	saves    *saveExchange
	seed     atomic.Uint32 // the [runSeed], or 0 until it is known
	uses     uses
	// completed is the value of TRIBUTARY_RUN_COMPLETED, which has a [completedJob] by name.
	completed string
	again     string // the completed job because of which the run starts over
	// connected is set when the journal of a Python script says that it connects to the cluster.
	connected atomic.Bool
	// watchesAll reports whether this is the one launcher that looks for timeouts on all machines.
	watchesAll func() bool
	reused     atomic.Pointer[string] // the name of a job that had finished with other arguments
	// notFinite is the scripts' last push that was not finite. It is valid once [launcher.startScripts] has seen their end.
	notFinite machines.Halt
}

// Run runs the scripts until all have ended. If Run started the cluster, a signal first stops its jobs at a checkpoint.
func (c *Cmd) Run(ctx context.Context) error {
	out := &console{stdout: os.Stdout, stderr: os.Stderr}
	return c.runOn(ctx, realSystem{out: out}, out)
}

func (c *Cmd) runOn(ctx context.Context, s system, out *console) error {
	warning := c.ignoredFlags() // Call this first, because complete gives --dir a default.
	if err := c.complete(); err != nil {
		return err
	}
	command, err := c.command()
	if err != nil {
		return err
	}
	l := &launcher{system: s, cmd: c, out: out, log: slog.New(slog.DiscardHandler)}
	if warning != "" {
		l.out.say("%s", warning)
	}
	if text := foreignGPUsWarning(c.GPUs); text != "" {
		l.out.say("warning: %s", text)
	}
	if c.TrustedNetwork {
		l.out.say("warning: %s", cli.TrustWarning)
	}
	if c.list != nil {
		return l.runListed(ctx, command)
	}
	l.sayRanks()
	if err := l.runUnlisted(ctx, command); !errors.Is(err, errTrainsAgain) {
		return err
	}
	l = &launcher{system: s, cmd: c, out: out, log: slog.New(slog.DiscardHandler), again: l.uses.trainsAgain()}
	return l.runUnlisted(ctx, command)
}

// runUnlisted is [Cmd.Run] without a list of machines.
func (l *launcher) runUnlisted(ctx context.Context, command []string) (err error) {
	c := l.cmd
	l.watchesAll = func() bool { return !c.joins() }
	defer l.sayReused()
	if !c.joins() {
		release, err := l.takeFolder(ctx)
		if err != nil {
			return err
		}
		defer release()
	}
	life, kill := context.WithCancel(context.WithoutCancel(ctx))
	l.parts = proc.NewSupervisor(life, l.log, 1)
	l.cluster = &runCluster{}
	defer func() {
		kill()
		err = errors.Join(err, l.parts.Wait(), l.cluster.close())
	}()
	if err := l.connect(ctx); err != nil {
		return err
	}
	if c.Web {
		p, err := l.servePage(life)
		if err != nil {
			return err
		}
		defer p.Close() // The page is read-only, so an error in closing it loses nothing.
	}
	if c.EOF {
		return l.serveParent(ctx)
	}
	return l.runScripts(ctx, command)
}

// connect joins the cluster that the flags name, or starts one and resumes its jobs.
func (l *launcher) connect(ctx context.Context) error {
	c := l.cmd
	if c.joins() {
		if err := l.cluster.join(ctx, c.Broker, l.log); err != nil {
			return err
		}
		l.out.say("%s for the cluster at %s", processCount(c.Nproc), c.At())
		return cmp.Or(l.askForSeed(ctx), l.resumeLeftJobs(ctx))
	}
	if err := l.startCluster(ctx); err != nil {
		return err
	}
	if err := l.chooseSeed(ctx); err != nil {
		return err
	}
	if !c.EOF {
		l.out.say("%s, state in %s; to see the jobs: tributary jobs %s", processCount(c.Nproc), c.Dir, l.cluster.flags)
	}
	if c.Host != "" {
		l.invite()
		l.parts.Run("machines", false, l.sayCostOfHost)
	}
	if err := l.requests().ApplyOwn(ctx); err != nil {
		return err
	}
	return l.resumeJobs(ctx)
}

func processCount(n int) string {
	if n == 1 {
		return "1 process"
	}
	return fmt.Sprintf("%d processes", n)
}

// invite prints the command with which other machines add their processes to this run.
func (l *launcher) invite() {
	c := l.cmd
	words := make([]string, len(c.Script))
	for i, word := range c.Script {
		words[i] = shell.Quote(word)
	}
	if l.cluster.secretFile != "" {
		l.out.say("other machines need a copy of %s", l.cluster.secretFile)
	}
	l.out.say("they must reach the TCP ports %d and %d of this machine", l.cluster.brokerPort, l.cluster.serverPort)
	flags, perProcess := l.cluster.workerFlags, ""
	if c.trainers > 0 {
		flags += fmt.Sprintf(" --machines %d", c.trainers)
	}
	if c.Bundle > 1 {
		flags += fmt.Sprintf(" --bundle %d", c.Bundle)
		perProcess = fmt.Sprintf(" times %d", c.Bundle)
	}
	l.out.say("on other machines: tributary run -n %d --ranks %d --job %s %s %s", c.Nproc, c.Ranks, c.Job, flags, strings.Join(words, " "))
	if c.Ranks <= c.localRanks() {
		l.out.say("they only get work if the job has more than %d ranks: set --ranks, or ranks= in the script, to the number of all processes%s",
			c.localRanks(), perProcess)
	}
}

func (l *launcher) servePage(ctx context.Context) (*webcmd.Page, error) {
	jobs, err := webcmd.ClusterSource(ctx, l.cluster.link, l.cluster.access)
	if err != nil {
		return nil, err
	}
	p, err := l.cmd.Serve(ctx, &web.Server{Cluster: jobs}, l.cluster.access.Token, l.log)
	if err != nil {
		return nil, err
	}
	p.Announce(l.out.say)
	return p, nil
}

// serveParent runs the cluster for Python's tributary.local(), which is the parent process and the worker, until
// standard input ends. It prints the variables that lead to the broker, as JSON.
func (l *launcher) serveParent(ctx context.Context) error {
	ctx, cancel := cli.UntilEOF(ctx, true)
	defer cancel()
	access := l.cluster.access
	line, _ := json.Marshal(map[string]string{ // Strings always encode.
		"TRIBUTARY_NATS": access.NATS, "TRIBUTARY_CREDS": access.Creds, loopback.Variable: access.Records,
	})
	fmt.Printf("%s\n", line)
	select {
	case x := <-l.parts.Failed:
		return x.Err
	case <-ctx.Done():
		return l.stopJobs(context.Background())
	}
}

// exitGrace is how long scripts may take to end by themselves after their job has stopped, before they get SIGTERM.
const exitGrace = 5 * time.Second

// runScripts runs the scripts until all have ended. If this process started the cluster, runScripts then stops
// unfinished jobs at a checkpoint.
func (l *launcher) runScripts(ctx context.Context, command []string) (err error) {
	if l.drill, err = newDrill(l.cmd.Drill, l.cmd.Dir); err != nil {
		return fmt.Errorf("--drill: %w", err)
	}
	l.exchangeSaves()
	l.findCompleted(ctx)
	inTime, cancel := l.cmd.scriptsTime(ctx)
	defer cancel()
	ended := l.startScripts(ctx, command)
	select {
	case x := <-l.parts.Failed:
		return x.Err
	case <-ended.Done():
		if err = context.Cause(ended); errors.Is(err, context.Canceled) {
			err = nil
		}
		err = cmp.Or(l.drill.difference(), err, l.drill.missed())
	case <-ctx.Done():
	}
	if ctx.Err() != nil {
		if !l.cmd.joins() {
			l.out.say("stopping at a checkpoint; a second Ctrl-C aborts")
		}
		l.endScripts(context.Background(), inTime, ended)
		l.warnOfUnsaved()
		err = cli.ErrStopped
	}
	if err == nil && l.cmd.Nproc > 1 && l.noneJoined(ctx) {
		l.warnNoneJoined()
	}
	if err == nil {
		err = l.noteCompleted(!l.cmd.joins() && l.cmd.Host == "")
	}
	if l.cmd.joins() {
		return cmp.Or(err, l.reportLeftJobs())
	}
	if stopErr := l.stopJobs(context.Background()); stopErr != nil {
		if errors.Is(err, cli.ErrStopped) { // Drop ErrStopped, whose exit code would hide stopErr.
			return stopErr
		}
		return joinCauses(err, stopErr)
	}
	if r := l.cluster; l.cmd.Host != "" {
		l.awaitClients(func() bool { return r.broker.Clients() > r.ownClients })
	}
	return err
}

// noteEntry takes note of an entry of a script's journal.
func (l *launcher) noteEntry(p *process, e attach.Entry) {
	if e.Event == attach.Connects {
		l.connected.Store(true)
		return
	}
	l.uses.noteEntry(e)
	l.saves.noteEntry(p, e)
}

func (l *launcher) warnNoneJoined() {
	l.out.say("warning: none of the %d processes joined a job, so they trained nothing together; "+
		"the script needs tributary.wrap, tributary.hf.adopt or tributary.lightning.adopt", l.cmd.Nproc)
}

// endScripts ends the scripts after a signal. It stops synchronous jobs first, while their workers can still complete
// the current step. DiLoCo workers need no such stop: they send their last updates when they get SIGTERM. The leader of
// a finished job may save until inTime ends.
func (l *launcher) endScripts(ctx, inTime, ended context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ended, cancel)()
	if !l.cmd.joins() && l.stopSynchronousJobs(ctx) {
		select {
		case <-ended.Done():
		case <-time.After(exitGrace):
		}
	}
	l.awaitOwnSaves(inTime)
	l.parts.Dismiss()
	<-ended.Done()
}
