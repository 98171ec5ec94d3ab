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

// Supervisor runs the servers and workers of a run until its context is canceled. It reports errors that occur before
// then on the channel Failed.
type Supervisor struct {
	life context.Context
	// work is the workers' context. Calling Dismiss cancels it, while the servers run on until life is canceled.
	work    context.Context
	Dismiss context.CancelFunc
	Log     *slog.Logger
	wg      sync.WaitGroup
	Failed  chan Failure // has room for one failure of each server and worker, so sends do not block
}

// Failure reports that a server or worker exited with an error.
type Failure struct {
	Worker bool
	Err    error
}

// NewSupervisor returns a Supervisor for up to size servers and workers, which run until life is canceled.
func NewSupervisor(life context.Context, log *slog.Logger, size int) *Supervisor {
	work, dismiss := context.WithCancel(life)
	return &Supervisor{life: life, work: work, Dismiss: dismiss, Log: log, Failed: make(chan Failure, size)}
}

// Run calls f in a new goroutine, and reports its error on Failed unless f's context was canceled. If worker is true,
// Dismiss also cancels that context.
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

// Wait waits until all functions started by Run have returned. It returns an error after 20 seconds.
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
