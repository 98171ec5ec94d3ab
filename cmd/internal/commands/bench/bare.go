package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"tributary/cmd/internal/commands/bench/barestep"
	"tributary/job"
	"tributary/worker"
)

// benchBareCmd is one process of the baseline in package barestep. It is a worker if At is set, and otherwise the
// server.
type benchBareCmd struct {
	At string `help:"Address of the server." placeholder:"HOST:PORT"`
	barestep.Size
	Warmup int `help:"Steps that are not measured."`
}

// Run runs the server, which first prints its address, or a worker, which prints its measurements as JSON at the end.
func (c *benchBareCmd) Run() error {
	if c.At == "" {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		defer l.Close()
		fmt.Println(l.Addr())
		return barestep.Serve(l, c.Size)
	}
	took, err := barestep.Work(c.At, c.Size)
	if err != nil {
		return err
	}
	m := worker.Measured{Steps: uint64(len(took) - c.Warmup), Took: took[c.Warmup:]}
	for _, d := range m.Took {
		m.Wall += d
	}
	m.Since = time.Now().Add(-m.Wall)
	m.Bytes = 8 * uint64(c.Params) * m.Steps
	return json.NewEncoder(os.Stdout).Encode(m)
}

// bare measures the baseline of package barestep, for as many steps as the benchmark's job has.
func (c *benchStepCmd) bare(ctx context.Context, params, workers int) (r stepResult, err error) {
	spec := job.NewRecord(c.spec(params, workers, ""), nil).Spec
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	p := &procs{ctx: ctx}
	defer p.end()
	size := []string{"bench", "bare", fmt.Sprint("--params=", params), fmt.Sprint("--workers=", workers), fmt.Sprint("--steps=", spec.Steps),
		fmt.Sprint("--chunk=", spec.Chunk), fmt.Sprint("--warmup=", warmup(spec.Steps))}
	var out io.ReadCloser
	if err := p.start(&out, size...); err != nil {
		return r, err
	}
	var addr string
	if _, err := fmt.Fscanln(out, &addr); err != nil {
		return r, fmt.Errorf("bare server: %w", err)
	}
	outs, results := make([]io.ReadCloser, workers), make([]worker.Measured, workers)
	for i := range outs {
		if err := p.start(&outs[i], append(size, "--at="+addr)...); err != nil {
			return r, err
		}
	}
	busy := p.watch()
	for i := range outs {
		if err := json.NewDecoder(outs[i]).Decode(&results[i]); err != nil {
			busy.end()
			return r, fmt.Errorf("bare worker %d: %w", i+1, err)
		}
	}
	busy.end()
	r = summarize(params, workers, 1, spec.Steps, results, nil)
	r.Direct, r.CPU = "bare", perStep(busy, results)
	return r, nil
}

// warmup returns how many steps at the start of a run are left out of the measurement.
func warmup(steps uint64) uint64 { return max(2, steps/10) }
