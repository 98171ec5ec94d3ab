package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"

	"tributary/cluster"
	"tributary/worker"
)

// supervisor runs the servers and workers of a run: goroutines or processes. They end
// when life does; failed is told of those that end with an error before.
type supervisor struct {
	life context.Context
	// work is the workers' part of life, which dismiss ends early.
	work    context.Context
	dismiss context.CancelFunc
	log     *slog.Logger
	wg      sync.WaitGroup
	failed  chan failure // room for all
}

// failure is the end of a server or worker with an error.
type failure struct {
	worker bool
	err    error
}

func newSupervisor(life context.Context, log *slog.Logger, size int) *supervisor {
	work, dismiss := context.WithCancel(life)
	return &supervisor{life: life, work: work, dismiss: dismiss, log: log, failed: make(chan failure, size)}
}

// run runs f until it returns.
func (c *supervisor) run(name string, worker bool, f func(context.Context) error) {
	ctx := c.life
	if worker {
		ctx = c.work
	}
	c.wg.Go(func() {
		err := f(ctx)
		if err == nil || ctx.Err() != nil {
			return
		}
		c.log.Error("ended with an error", "who", name, "err", err)
		c.failed <- failure{worker, fmt.Errorf("%s: %w", name, err)}
	})
}

// wait waits until all have ended.
func (c *supervisor) wait() error {
	ended := make(chan struct{})
	go func() { c.wg.Wait(); close(ended) }()
	select {
	case <-ended:
		return nil
	case <-time.After(20 * time.Second):
		return errors.New("some servers or workers did not end within 20 s")
	}
}

func (c *supervisor) server(u *up, h host, name string) {
	dir := filepath.Join(u.dir, name)
	if u.cmd.Processes {
		c.run(name, false, func(ctx context.Context) error {
			return child(ctx, h, u.dir, name, "serve", "--name", name, "--dir", dir, "--report", u.dir, "--one-machine", "--until-eof", "--log-format", "json")
		})
		return
	}
	c.run(name, false, func(ctx context.Context) error {
		link, err := h.link(ctx, name)
		if err != nil {
			return err
		}
		err = serveNode(ctx, link, cluster.Options{Name: name, Dir: dir, Report: u.dir, OneMachine: true, Logger: c.log.With("node", name)}, func(*cluster.Node) {})
		return errors.Join(err, link.Close())
	})
}

func (c *supervisor) worker(u *up, h host, name string) {
	if u.cmd.Processes {
		c.run(name, true, func(ctx context.Context) error {
			return child(ctx, h, u.dir, name, "worker", "run", "--name", name, "--job", u.spec.Name, "--replace", "--until-eof", "--log-format", "json")
		})
		return
	}
	c.run(name, true, func(ctx context.Context) error {
		link, err := h.link(ctx, name)
		if err != nil {
			return err
		}
		log := c.log.With("worker", name)
		res, err := worker.Run(ctx, worker.Options{Data: link.Data, Control: link.Control, Job: u.spec.Name, Name: name, Replace: true, Loaded: u.task.Set, Logger: log})
		log.Info("worker ended", "how", res.Ended, "pushed", res.Pushed, "wire", res.Wire)
		return errors.Join(err, link.Close())
	})
}

// child runs this program again with other arguments. Its output goes to a
// file of its name. It ends when its standard input does, which is when ctx
// ends, or when this process dies in whatever way. It finds the broker in its
// environment: the address may hold a password, and everybody on the machine can
// read the arguments.
func child(ctx context.Context, h host, dir, name string, args ...string) error {
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find this program: %w", err)
	}
	out, err := os.OpenFile(filepath.Join(dir, name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer out.Close() // written by the child
	cmd := exec.Command(self, args...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.Env = append(os.Environ(), "TRIBUTARY_NATS="+h.url, "TRIBUTARY_TOKEN="+string(h.token))
	cmd.SysProcAttr = ownGroup() // a terminal's Ctrl-C is for this process alone
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() {
		stdin.Close()
		time.AfterFunc(15*time.Second, func() { cmd.Process.Kill() }) // if it does not end by itself; fails harmlessly when it has
	})
	defer stop()
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("%w; see %s", err, out.Name())
	}
	return nil
}
