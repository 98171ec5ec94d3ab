package ctl

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"text/tabwriter"
	"time"

	"tributary/checkpoint"
	"tributary/cmd/internal/local/rundir"
	"tributary/job"
	"tributary/job/plan"
)

// checkpointFlags name a folder with checkpoints.
type checkpointFlags struct {
	Folder string `arg:"" optional:"" help:"The same as --dir." type:"path"`
	Dir    string `help:"Folder of a server or of a run, which may be running." default:"data" type:"path"`
}

func (c *checkpointFlags) find() ([]checkpoint.File, error) {
	dir := cmp.Or(c.Folder, c.Dir)
	files, err := checkpoint.Find(dir)
	if err == nil && len(files) == 0 {
		err = fmt.Errorf("no checkpoints in %s: name the folder of a run, or the --dir of a server", dir)
	}
	return files, err
}

// step returns the checkpoint's step as users count it. f.Cut.Step counts protocol steps: two per update with SAM.
func step(f *checkpoint.File) uint64 {
	if b, err := f.Record(); err == nil {
		if rec, err := job.DecodeRecord(b); err == nil {
			if p, err := plan.Compile(rec); err == nil {
				return p.Progress(f.Cut.Step)
			}
		}
	}
	return f.Cut.Step
}

// CheckpointListCmd is the command `checkpoint list`, which lists the checkpoints in a folder without reading their
// tensors.
type CheckpointListCmd struct{ checkpointFlags }

// Run prints a line per checkpoint.
func (c *CheckpointListCmd) Run() error {
	files, err := c.find()
	if err != nil {
		return err
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "JOB\tSTEP\tGENERATION\tFILES\tMB\tSAVED")
	rundir.EachCheckpoint(files, func(fs []checkpoint.File) {
		size, f, where := int64(0), fs[len(fs)-1], ""
		for i := range fs {
			size += fs[i].Bytes
		}
		if f.Left {
			where = "  left behind"
		}
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%.1f\t%s%s\n", f.Job, step(&f), f.Cut.Timeline, len(fs), float64(size)/1e6, f.Saved.Format(time.DateTime), where)
	})
	return w.Flush()
}

// CheckpointVerifyCmd is the command `checkpoint verify`, which reads the checkpoints in a folder and checks their
// integrity.
type CheckpointVerifyCmd struct{ checkpointFlags }

// Run prints a line for each checkpoint and for each damaged file. It fails if any file is damaged.
func (c *CheckpointVerifyCmd) Run() error {
	files, err := c.find()
	if err != nil {
		return err
	}
	bad := 0
	rundir.EachCheckpoint(files, func(fs []checkpoint.File) {
		whole := 0
		for _, f := range fs {
			switch err := f.Verify(); {
			case err == nil:
				whole++
			case !errors.Is(err, os.ErrNotExist): // Ignore a file that a running server has deleted since the listing.
				bad++
				fmt.Println(err)
			}
		}
		fmt.Printf("%s, step %d of generation %d: %d of %d files are whole\n", fs[0].Job, step(&fs[0]), fs[0].Cut.Timeline, whole, len(fs))
	})
	if bad > 0 {
		return fmt.Errorf("%d of %d files cannot be used: a job that needs one waits for it or, if it is damaged, resumes from the checkpoint before", bad, len(files))
	}
	return nil
}
