package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"text/tabwriter"

	"tributary/cmd/internal/local/rundir"
	"tributary/comm/trace"
	"tributary/job"
	"tributary/layout"
)

// tracedChunks is the limit on chunks × workers × steps in a trace. One chunk, worker and step add about ten lines.
const tracedChunks = 20_000

// notes returns the command-line flags that make the named process log the transfer of each chunk, for a few steps
// after the warm-up. It returns nil without --trace.
func (c *benchStepCmd) notes(name string, s *job.Spec) []string {
	if c.Trace == "" {
		return nil
	}
	chunks := 1
	if l, err := layout.New(s.Model.Tensors, job.NewRecord(s, nil).Spec.Chunk); err == nil { // With an invalid layout the job does not run at all.
		chunks = l.Chunks()
	}
	from := warmup(s.Steps)
	to := min(s.Steps-1, from+max(1, tracedChunks/uint64(chunks*s.Workers)))
	return []string{"--trace-log", filepath.Join(c.Trace+".parts", name), fmt.Sprint("--trace-from=", from), fmt.Sprint("--trace-to=", to)}
}

// traceOne runs one job, writes its trace, and prints how long the chunks spent in each stage.
func (c *benchStepCmd) traceOne(ctx context.Context) (err error) {
	if c.Direct[0] == "bare" {
		return errors.New("--trace does not work with --direct bare: choose another transport")
	}
	parts := c.Trace + ".parts"
	if err := c.CheckOutputs("--trace", nil, rundir.Output{Path: c.Trace, Kind: rundir.KindTrace}); err != nil {
		return err
	}
	if err := cmp.Or(os.MkdirAll(filepath.Dir(parts), 0o755), os.Mkdir(parts, 0o755)); err != nil { // An existing folder must not be deleted.
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(parts)) }()
	r, err := c.once(ctx, int(c.Params[0]*1e6), c.Workers[0], c.Direct[0])
	if err != nil {
		return err
	}
	files, err := os.ReadDir(parts)
	if err != nil {
		return err
	}
	var procs []trace.Process
	for _, f := range files {
		in, err := os.Open(filepath.Join(parts, f.Name()))
		if err != nil {
			return err
		}
		events, err := trace.Read(in)
		if err = errors.Join(err, in.Close()); err != nil {
			return err
		}
		procs = append(procs, trace.Process{Name: f.Name(), Server: strings.HasPrefix(f.Name(), "ps-"), Events: events})
	}
	out, err := os.Create(c.Trace)
	if err != nil {
		return err
	}
	legs, err := trace.Chrome(out, procs)
	if err = errors.Join(err, out.Close()); err != nil {
		return err
	}
	fmt.Printf("%.4g M parameters, %d workers, %s: %.1f ms per step; of each chunk, in ms:\n", float64(r.Params)/1e6, r.Workers, r.Direct, r.Step)
	w := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "leg\tmedian\tp99\tnumber\t")
	for i := range legs {
		l := &legs[i]
		fmt.Fprintf(w, "%s\t%.3f\t%.3f\t%d\t\n", l.Name, float64(l.At(.5))/1e6, float64(l.At(.99))/1e6, len(l.Took))
	}
	fmt.Fprintf(w, "\n%s: open it at ui.perfetto.dev or chrome://tracing\n", c.Trace)
	return w.Flush()
}

// benchSpinCmd keeps a processor busy.
type benchSpinCmd struct{}

// Run computes until ctx ends.
func (benchSpinCmd) Run(ctx context.Context) error {
	for x := uint32(1); ctx.Err() == nil; {
		for range 1 << 20 {
			x = x*1664525 + 1013904223
		}
		runtime.KeepAlive(x) // Otherwise the compiler removes the loop.
	}
	return nil
}
