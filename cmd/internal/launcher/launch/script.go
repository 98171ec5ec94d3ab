package launch

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/base/loopback"
)

// command returns the program and arguments that run the script.
func (c *Cmd) command() ([]string, error) {
	if c.EOF || c.Nproc == 0 {
		return nil, nil
	}
	script := c.Script[0]
	info, err := os.Stat(script)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("the script %s does not exist; options come first, as in: tributary run -n 4 train.py ARGUMENTS", script)
	}
	if err != nil {
		return nil, err
	}
	if filepath.Ext(script) != ".py" && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
		path, err := filepath.Abs(script)
		return append([]string{path}, c.Script[1:]...), err
	}
	python, err := exec.LookPath(cmp.Or(c.Python, "python3"))
	if err != nil {
		return nil, fmt.Errorf("%w: name the interpreter with --python", err)
	}
	return append([]string{python}, c.Script...), nil
}

// maxVariable limits the bytes in TRIBUTARY_RUN_SCRIPT: Linux starts no program with a 128 KiB environment variable.
const maxVariable = 100_000

// formsGroup matches the variables of torchrun and of MPI, which SLURM's plug-ins and Kubernetes operators also set. With
// them, transformers, Accelerate and Lightning would start a process group of their own.
var formsGroup = regexp.MustCompile(`^((LOCAL_)?(RANK|WORLD_SIZE)=|PMIX?_|(OMPI|MV2)_COMM_WORLD_|MPI_LOCAL)`)

// environment returns the environment variables that all scripts share. Secrets are passed here, because any user can
// read a process's arguments.
func (l *launcher) environment(inherited []string, cores int) []string {
	c, access := l.cmd, l.cluster.access
	mode := "own"
	if c.joins() {
		mode = "joined"
	}
	// These are defaults: inherited variables come later in env, so they take precedence.
	env := []string{"OMP_NUM_THREADS=" + strconv.Itoa(max(1, cores/c.Nproc)), "PYTHONUNBUFFERED=1"}
	if self, err := os.Executable(); err == nil && rundir.Exists(filepath.Join(filepath.Dir(self), "worker")) {
		env = append(env, "TRIBUTARY_WORKER="+filepath.Join(filepath.Dir(self), "worker"))
	}
	env = slices.DeleteFunc(append(env, inherited...), formsGroup.MatchString)
	script, _ := json.Marshal(map[string]any{ // Strings always encode.
		"arguments": c.Script[min(1, len(c.Script)):], "accept": c.AcceptResult,
		"part": c.Machines != "" || c.Ranks > c.localRanks(), "machine": c.machineName(),
	})
	if len(script) > maxVariable {
		script = nil
	}
	for name, value := range map[string]string{
		"RUN": mode, "JOB": c.Job, "RANKS": strconv.Itoa(c.Ranks), "LOCAL_WORLD_SIZE": strconv.Itoa(c.Nproc), "WAIT": access.Wait.String(),
		"NATS": access.NATS, "JOIN": strings.Join(access.Join, ","), "TOKEN": string(access.Token), "GOSSIP_KEY": string(access.GossipKey),
		"CREDS": access.Creds, "NKEY": access.NKey, "CA": access.CA, "RUN_SCRIPT": string(script),
		"RUN_PORTS": cmp.Or(access.Records, os.Getenv(loopback.Variable)), "RUN_WORKER": "", "RUN_ID": rand.Text(), "RUN_DRILL": l.drill.variable(),
		"TRUSTED_NETWORK": c.TrustVariable(), "RUN_TRUSTS": c.TrustVariable(),
		"STEP_TIMEOUT": c.stepTimeoutVariable(), "RUN_RESTARTED": "", "RUN_LAST_SAVE": "", "RUN_COMPLETED": l.completed,
		"BUNDLE": c.bundleVariable(), "REPLICAS": c.replicasVariable(), "RUN_MACHINES": c.machines().Variable(),
	} {
		prefix := "TRIBUTARY_" + name + "="
		if env = slices.DeleteFunc(env, func(e string) bool { return strings.HasPrefix(e, prefix) }); value != "" {
			env = append(env, prefix+value)
		}
	}
	return slices.Clip(env)
}

// machineName identifies this launcher's machine across runs. Launchers on one computer differ in their host of a list,
// or in their working directory. It returns "" for the one launcher that runs the cluster, which is never late.
func (c *Cmd) machineName() string {
	if c.list == nil && !c.joins() {
		return ""
	}
	host, _ := os.Hostname() // Without it, the other parts remain.
	return strings.Join([]string{host, c.Host, c.place.Prefix, absolute(".")}, "\n")
}

// ownVariables returns the environment variables that differ between the scripts.
func (c *Cmd) ownVariables(index int) []string {
	env := []string{"TRIBUTARY_LOCAL_RANK=" + strconv.Itoa(index)}
	if c.GPUs != nil {
		env = append(env, "CUDA_VISIBLE_DEVICES="+c.GPUs[index])
	}
	return env
}

// brokerVariables returns the environment variables that change when machines of a list are replaced.
func (l *launcher) brokerVariables() []string {
	m := l.cmd.machines()
	if m.NATS == "" {
		return nil
	}
	m.NATS = m.CurrentBrokers(m.NATS)
	return []string{"TRIBUTARY_NATS=" + m.NATS, "TRIBUTARY_RUN_MACHINES=" + m.Variable()}
}

// sayReused repeats, as the launcher's last line, that a script has got a finished model although its arguments differ.
// They differ only in outputs, or this machine has not trained the job and has paths of its own.
func (l *launcher) sayReused() {
	name := l.reused.Load()
	if name == nil || l.cmd.AcceptResult || l.uses.trainsAgain() != "" {
		return
	}
	fresh := ", or delete the finished one with --fresh"
	if l.cmd.joins() {
		fresh = ""
	}
	l.out.say("warning: job %q had finished with other arguments, so this run got its model and trained nothing: "+
		"give the experiment a job of its own with --job NAME%s", *name, fresh)
}

// runFunc runs a script once, with further environment variables.
type runFunc func(work context.Context, p *process, further ...string) error

// startScripts starts the copies of the script. The returned context is canceled when all have exited and the last
// saves of their jobs are done or lost. Its cause is the run's error, if there is one.
func (l *launcher) startScripts(ctx context.Context, command []string) context.Context {
	env := l.environment(os.Environ(), runtime.GOMAXPROCS(0))
	ended, end := context.WithCancelCause(context.Background())
	watcher, err := l.newWatcher()
	if err != nil {
		end(err)
		return ended
	}
	env, stopWorkers, err := l.shareWorkers(env)
	if err != nil {
		end(errors.Join(err, watcher.close(ctx)))
		return ended
	}
	env = l.withSeed(env, watcher.folder)
	run := withoutSeedIfAsked(func(work context.Context, p *process, further ...string) error {
		if err := writeStartFile(watcher.folder); err != nil {
			return fmt.Errorf("%w: set TMPDIR to a writable folder", err)
		}
		err := l.system.runScript(work, p, command, slices.Concat(env, l.cmd.ownVariables(p.index), l.brokerVariables(), p.begin(), further))
		// A script that handles SIGTERM may exit with any status.
		l.saves.noteExit(p, work.Err() == nil && (err == nil || ctx.Err() == nil && !wasKilled(err)))
		if err == nil && work.Err() == nil && ctx.Err() == nil {
			l.stopLeftJobs(ctx, p)
		}
		return err
	})
	l.saves.noteStart(watcher.processes...)
	ends := make([]scriptEnd, l.cmd.Nproc)
	var running sync.WaitGroup
	running.Add(len(ends))
	for i := range ends {
		l.parts.Run(fmt.Sprintf("process %d", i), true, func(work context.Context) error {
			defer running.Done()
			p := watcher.processes[i]
			ends[i] = l.keepTrying(ctx, watcher, p, func() error { return watcher.shares.classify(p, run(work, p)) })
			ends[i].led = p.led
			if p.reused != "" && ends[i].err == nil {
				l.reused.Store(&p.reused)
			}
			return l.drill.noteExit()
		})
	}
	go watcher.run(ended)
	// A scheduler may signal the scripts together with their launcher.
	stopMarking := context.AfterFunc(ctx, func() { markLeaving(l.out, watcher.folder) })
	l.parts.Run("the scripts' end", true, func(work context.Context) error {
		running.Wait() // Wait returns, because l.parts stops the scripts at shutdown.
		waiting, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(work, cancel)()
		lost := l.finishSaves(waiting, watcher.processes, ends, func(p *process, further ...string) error { return run(work, p, further...) })
		stopMarking()
		stopWorkers()
		l.notFinite = lastNotFinite(watcher.processes)
		failure := failureOf(ends, func(job string) bool { return l.hasLeader(ctx, job) })
		end(cmp.Or(watcher.close(ctx), errors.Join(failure, lost), l.noStepError()))
		return nil
	})
	return ended
}

// markLeaving keeps scripts that react to SIGTERM from finishing their jobs.
func markLeaving(out *console, folder string) {
	if err := attach.RunFolder(folder).SetLeaving(); err != nil {
		out.say("warning: a script that stops its training now finishes the job, which more steps then continue: %v", err)
	}
}

// keepRunning runs a process, and restarts it after a crash until ctx ends.
func (l *launcher) keepRunning(ctx context.Context, w *watcher, p *process, run func() error) scriptEnd {
	index, most := p.index, l.cmd.maxRestarts()
	for restarts := 0; ; restarts++ {
		err := l.drill.run(ctx, index, run)
		if l.drill.difference() != nil {
			l.parts.Dismiss()
			return scriptEnd{}
		}
		crash := new(scriptError)
		if errors.As(err, &crash) && crash.is("Refused") { // Other processes would get the wrong result, too.
			_, finding, _ := strings.Cut(crash.exception, ": ")
			w.endRun("", fmt.Errorf("the script was refused, and is not started again: %s", finding))
		}
		if l.uses.trainsAgain() != "" {
			w.endRun("", errTrainsAgain)
		}
		if err == nil || ctx.Err() != nil || w.endsRun(ctx, err) {
			return scriptEnd{}
		}
		isOver := l.trainingIsOver(ctx)
		switch isRefusal := errors.As(err, &crash) && crash.isRefusal(); {
		case isRefusal && (!isOver || len(p.served) == 0):
			return l.giveUp(index, crash, err)
		case isOver && errors.As(err, new(stepTimeout)): // Only training is timed.
			return scriptEnd{err: err}
		case isOver:
			return scriptEnd{err: err, afterTraining: restarts == 0 && !isRefusal, served: p.served}
		}
		if w.shares.excuses(index, err) {
			restarts--
			continue
		}
		if l.cmd.forgives(p) {
			restarts = 0
		}
		if restarts == most {
			l.out.say("process %d failed and is not restarted (--max-restarts %d): %v", index, restarts, err)
			return scriptEnd{err: err}
		}
		l.out.say("process %d failed, restart %d of %d: %v", index, restarts+1, most, err)
	}
}

// giveUp ends a process whose arguments were rejected, since a restart would repeat them.
func (l *launcher) giveUp(index int, crash *scriptError, err error) scriptEnd {
	if l.cmd.Nproc > 1 { // Otherwise the run's error follows at once.
		l.out.say("process %d was refused with the error above, and is not started again", index)
	}
	if crash.is("JobDiffers") && !l.cmd.joins() {
		err = fmt.Errorf("%w; --fresh deletes the job in %s and starts over", err, l.cmd.Dir)
	}
	return scriptEnd{err: err}
}

// scriptError is the error of a process that failed after printing a Python traceback.
type scriptError struct {
	exit      error
	exception string // the last line of the traceback
}

func (e *scriptError) Error() string { return fmt.Sprintf("%v (%.300s)", e.exit, e.exception) }

// is reports whether the exception is tributary.errors.CLASS, for the given class name.
func (e *scriptError) is(class string) bool {
	return strings.HasPrefix(e.exception, "tributary.errors."+class+":")
}

// isRefusal reports whether the package has rejected the script's arguments.
func (e *scriptError) isRefusal() bool {
	return e.is("JobDiffers") || e.is("Invalid") || e.is("OtherExperiment") || e.is("Refused")
}

// killAfter is how long a script may take to end after SIGTERM.
const killAfter = 15 * time.Second

// wasCutShort reports whether a process's error says that a signal or a timeout has ended it.
func wasCutShort(err error) bool {
	exit := new(exec.ExitError)
	return errors.As(err, &exit) && !exit.Exited() || errors.As(err, new(stepTimeout))
}
