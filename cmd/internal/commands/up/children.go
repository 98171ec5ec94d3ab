package up

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/serve"
	"tributary/cmd/internal/local/proc"
	"tributary/cmd/internal/local/rundir"
	"tributary/cmd/internal/local/trials"
	"tributary/internal/server/cluster"
	"tributary/job/plan"
	"tributary/worker"
)

// serverShare returns the bytes that each server of the job may use on a machine with the given memory: the server's
// estimated need, plus an equal share of the memory that the job leaves free. It returns 0 if the memory is unknown.
func serverShare(p *plan.Pipeline, processes bool, memory int64) int64 {
	if memory == 0 {
		return 0
	}
	need, _ := p.Processes()
	return need + max(0, memory-p.Together(processes))/int64(p.Servers)
}

// servers returns the names of the run's servers, including every server that already has a folder. A server that was
// added for backups may own shards, so it stays even if the run is resumed without backups.
func (u *Runner) servers() (names []string) {
	for {
		name := fmt.Sprintf("ps-%d", len(names)+1)
		if len(names) >= u.pipe.Servers && !rundir.Exists(filepath.Join(u.dir, name)) {
			return names
		}
		names = append(names, name)
	}
}

func (u *Runner) startServer(c *proc.Supervisor, h serve.Host, name string) {
	dir, capacity := filepath.Join(u.dir, name), serverShare(u.pipe, u.cmd.Processes, cli.Memory())
	if u.cmd.Processes {
		c.Run(name, false, func(ctx context.Context) error {
			return child(ctx, h, u.dir, name, "serve", "--name", name, "--dir", dir, "--report", u.dir, "--one-machine", "--until-eof", "--log-format", "json",
				fmt.Sprint("--capacity=", capacity))
		})
		return
	}
	c.Run(name, false, func(ctx context.Context) error {
		link, err := h.Connect(ctx, name)
		if err != nil {
			return err
		}
		err = serve.RunNode(ctx, link, cluster.Options{Name: name, Dir: dir, Report: u.dir, OneMachine: true, Memory: capacity, Logger: c.Log.With("node", name)},
			func(*cluster.Node) {})
		return errors.Join(err, link.Close())
	})
}

func (u *Runner) startWorker(c *proc.Supervisor, h serve.Host, name string) {
	if u.cmd.Processes {
		c.Run(name, true, func(ctx context.Context) error {
			args := []string{"worker", "run", "--name", name, "--job", u.spec.Name, "--replace", "--until-eof", "--log-format", "json"}
			if u.spec.Search.RunsCommand() {
				args = append(append(args, "--trials-dir", u.trialsDir(), "--"), u.cmd.Command...)
			}
			return child(ctx, h, u.dir, name, args...)
		})
		return
	}
	c.Run(name, true, func(ctx context.Context) error {
		runner, err := u.cmd.TrialRunner(u.trialsDir())
		if err != nil {
			return err
		}
		link, err := h.Connect(ctx, name)
		if err != nil {
			return err
		}
		log := c.Log.With("worker", name)
		res, err := worker.Run(ctx, worker.Options{Data: link.Data, Control: link.Control, Job: u.spec.Name, Name: name, Replace: true,
			Loaded: u.task.Set, Logger: log, Trials: runner})
		log.Info("worker ended", "how", res.Ended, "pushed", res.Pushed, "wire", res.Wire)
		return errors.Join(err, link.Close())
	})
}

// trialsDir returns the folder for the trials' output, in a search that runs a user's command.
func (u *Runner) trialsDir() string { return filepath.Join(u.dir, trials.Folder) }

// child runs this program as a child process with the given arguments, and writes its output to the file NAME.log in
// dir. The child exits when its standard input is closed, which happens when ctx ends or this process dies. It gets the
// broker's address from its environment, because the address may contain a password and every user of the machine can
// read the arguments.
func child(ctx context.Context, h serve.Host, dir, name string, args ...string) error {
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find this program: %w", err)
	}
	out, err := os.OpenFile(filepath.Join(dir, name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer out.Close() // The error does not matter, because only the child writes to the file.
	cmd := exec.Command(self, args...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.Env = append(os.Environ(), "TRIBUTARY_NATS="+h.URL, "TRIBUTARY_TOKEN="+string(h.Token))
	if h.Creds != "" {
		cmd.Env = append(cmd.Env, "TRIBUTARY_CREDS="+h.Creds)
	}
	cmd.SysProcAttr = proc.OwnGroup() // A terminal's Ctrl-C must reach only this process.
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() {
		stdin.Close()
		time.AfterFunc(15*time.Second, func() { cmd.Process.Kill() }) // Kill fails harmlessly if the child has already exited.
	})
	defer stop()
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("%w; see %s", err, out.Name())
	}
	return nil
}
