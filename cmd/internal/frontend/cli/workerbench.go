package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sync/errgroup"

	"tributary/comm/trace"
	"tributary/worker"
)

// WorkerBench is the command `worker bench`, which `tributary bench step` starts.
type WorkerBench struct {
	Job    string `help:"Name of the job." required:"" placeholder:"NAME"`
	Name   string `help:"Name of this worker." required:"" placeholder:"NAME"`
	Count  int    `help:"Number of workers in this process; each has its own connections and a numbered name." default:"1"`
	Warmup uint64 `help:"Steps that are not measured." default:"5"`
	Until  uint64 `help:"Exit at this step; 0 waits for the end of the job." default:"0"`
	Copied bool   `help:"Push from memory that servers cannot read."`
	Trace
	Direct
	Broker
	Log
}

// Run runs --count synthetic workers, and prints the measurements of each as one line of JSON.
func (c *WorkerBench) Run(ctx context.Context) error {
	notes, err := c.Trace.Open()
	if err != nil {
		return err
	}
	results := make([]worker.Measured, c.Count)
	g, ctx := errgroup.WithContext(ctx)
	for i := range results {
		name := c.Name
		if c.Count > 1 {
			name = fmt.Sprintf("%s-%d", name, i+1)
		}
		g.Go(func() error { return c.work(ctx, name, notes, &results[i]) })
	}
	if err := errors.Join(g.Wait(), notes.Close()); err != nil {
		return err
	}
	out := json.NewEncoder(os.Stdout)
	for i := range results {
		if err := out.Encode(&results[i]); err != nil {
			return err
		}
	}
	return nil
}

func (c *WorkerBench) work(ctx context.Context, name string, notes *trace.Log, m *worker.Measured) error {
	log := c.New()
	link, err := c.Direct.Connect(ctx, c.Broker, name, log)
	if err != nil {
		return err
	}
	wait := Waiting
	if c.Count > 1 { // All workers would print the same messages.
		wait = func(text string) { log.Info("waiting", "worker", name, "for", text) }
	}
	*m, err = worker.Synthetic(ctx, worker.Options{Until: c.Until, Trace: notes, Data: link.Data, Control: link.Control, Job: c.Job, Name: name,
		Logger: log, OnWait: wait, JoinTimeout: c.Wait}, c.Warmup, c.Copied)
	return errors.Join(err, link.Close())
}
