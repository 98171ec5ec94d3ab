// Package proc supervises the goroutines and child processes that a command starts.
package proc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"
)

// Supervisor runs the servers and workers of a run: goroutines or processes. They end
// when life does; failed is told of those that end with an error before.
type Supervisor struct {
	life context.Context
	// work is the workers' part of life, which dismiss ends early.
	work    context.Context
	Dismiss context.CancelFunc
	Log     *slog.Logger
	wg      sync.WaitGroup
	Failed  chan Failure // room for all
}

// Failure is the end of a server or worker with an error.
type Failure struct {
	Worker bool
	Err    error
}

func NewSupervisor(life context.Context, log *slog.Logger, size int) *Supervisor {
	work, dismiss := context.WithCancel(life)
	return &Supervisor{life: life, work: work, Dismiss: dismiss, Log: log, Failed: make(chan Failure, size)}
}

// Run runs f until it returns.
func (c *Supervisor) Run(name string, worker bool, f func(context.Context) error) {
	ctx := c.life
	if worker {
		ctx = c.work
	}
	c.wg.Go(func() {
		err := f(ctx)
		if err == nil || ctx.Err() != nil {
			return
		}
		c.Log.Error("ended with an error", "who", name, "err", err)
		c.Failed <- Failure{worker, fmt.Errorf("%s: %w", name, err)}
	})
}

// Wait waits until all have ended.
func (c *Supervisor) Wait() error {
	ended := make(chan struct{})
	go func() { c.wg.Wait(); close(ended) }()
	select {
	case <-ended:
		return nil
	case <-time.After(20 * time.Second):
		return errors.New("some servers or workers did not end within 20 s")
	}
}
