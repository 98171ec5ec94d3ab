package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"tributary/cmd/internal/frontend/cli"
	"tributary/internal/base/rng"
	"tributary/internal/client"
	"tributary/worker"
)

// benchTableWorkerCmd is the worker process of `bench tables`.
type benchTableWorkerCmd struct {
	Job      string        `help:"Name of the job." required:"" placeholder:"NAME"`
	Rows     int           `help:"Number of rows." required:""`
	Fill     bool          `help:"Push each row once, and exit."`
	Duration time.Duration `help:"How long to measure steps on random rows." default:"2s"`
	cli.Direct
	cli.Broker
	cli.Log
}

// tableWork holds the worker's measurements. The worker reads its own peak memory, because the peak that Linux reports
// to a parent for an exited child includes the parent's memory.
type tableWork struct {
	worker.Measured
	Peak int64 `json:"peak_bytes"`
}

// tableWarmup is the number of warm-up steps before the measurement begins.
const tableWarmup = 3

// idOfRow hashes a row number to an int64 id, so that rows with neighboring ids are not adjacent in memory.
func idOfRow(row int) int64 { return int64(rng.Key(0).Uint64(uint64(row))) }

// Run prints what was measured as JSON.
func (c *benchTableWorkerCmd) Run(ctx context.Context) error {
	name, log := fmt.Sprint("worker-", os.Getpid()), c.New()
	link, err := c.Direct.Connect(ctx, c.Broker, name, log)
	if err != nil {
		return err
	}
	defer link.Close()
	w, err := client.Join(ctx, client.Options{Conn: link.Data, Control: link.Control, Job: c.Job, Worker: name, Logger: log, OnWait: cli.Waiting, JoinTimeout: time.Minute})
	if err != nil {
		return err
	}
	m, err := c.train(ctx, w)
	return errors.Join(err, w.Close(), json.NewEncoder(os.Stdout).Encode(tableWork{m, peakOf(os.Getpid())}))
}

func (c *benchTableWorkerCmd) train(ctx context.Context, w *client.Worker) (m worker.Measured, err error) {
	contribute := (&tableBatches{w: w, lookups: []client.Lookup{{Table: tableName}}}).contribute
	if len(w.Plan().Tables()) == 0 {
		contribute = (&denseBatches{rows: client.NewRows(w.Plan().Layout)}).contribute
	}
	rows := make([]int, tableBatch)
	for n := 0; ; n++ {
		work, err := w.Pull(ctx)
		if err != nil {
			return m, err
		}
		if n <= tableWarmup {
			m.Since = time.Now()
		}
		m.Steps, m.Wall = uint64(max(0, n-tableWarmup)), time.Since(m.Since)
		if c.Fill && n*tableBatch >= c.Rows || !c.Fill && m.Steps > 0 && m.Wall >= c.Duration {
			return m, nil
		}
		draws := rand.New(rand.NewPCG(1, work.Step))
		for i := range rows {
			if rows[i] = min(n*tableBatch+i, c.Rows-1); !c.Fill {
				rows[i] = draws.IntN(c.Rows)
			}
		}
		x, err := contribute(ctx, &work, rows)
		if err == nil {
			x.Step, x.Version, x.Loss = work.Step, work.Version, 1
			err = w.Push(ctx, x)
		}
		if err != nil {
			return m, err
		}
	}
}

// tableBatches looks up rows in an embedding table. It computes nothing: a row's values serve as the row's gradient.
type tableBatches struct {
	w       *client.Worker
	lookups []client.Lookup
}

func (b *tableBatches) contribute(ctx context.Context, work *client.Work, rows []int) (client.Contribution, error) {
	l := &b.lookups[0]
	l.IDs = slices.Grow(l.IDs[:0], len(rows))
	for _, row := range rows {
		l.IDs = append(l.IDs, idOfRow(row))
	}
	err := b.w.Lookup(ctx, work, b.lookups)
	return client.Contribution{Embeddings: []client.EmbeddingGrad{{Table: tableName, IDs: l.IDs, Grads: l.Rows}}}, err
}

// denseBatches reads rows from a dense tensor, and uses their values as a sparse gradient of only those rows.
type denseBatches struct{ rows *client.Rows }

func (b *denseBatches) contribute(_ context.Context, work *client.Work, rows []int) (x client.Contribution, err error) {
	b.rows.Reset()
	for _, row := range rows {
		if err := b.rows.Add(tableName, row, work.Params[row*tableDim:][:tableDim]); err != nil {
			return x, err
		}
	}
	x.Grad, x.Runs = b.rows.Gradient()
	return x, nil
}
