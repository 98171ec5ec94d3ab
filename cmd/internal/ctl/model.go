package ctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"tributary/client"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/cli"
	"tributary/cmd/internal/follow"
	"tributary/cmd/internal/results"
	"tributary/cmd/internal/rundir"
	"tributary/job"
	"tributary/job/plan"
	"tributary/measure"
	"tributary/watch"
	"tributary/worker"
)

// ModelCmd saves the model of a job in a cluster.
type ModelCmd struct {
	Job      string `arg:"" help:"Name of the job, which has finished or is stopped."`
	Out      string `short:"o" help:"File to write, in the safetensors format (default: JOB.safetensors); - is standard output." type:"path"`
	NoEval   bool   `help:"Skip the evaluation on the job's test data, which must be on this machine."`
	Adapters bool   `help:"Save the adapters of a job that trains them (model.adapters) alone, unmerged. Their model need not be on this machine."`
	follow.ClusterFlags
}

// Run fetches the job's model from the servers, evaluates it and writes it to a file.
func (c *ModelCmd) Run(ctx context.Context) error {
	if c.Out == "" {
		c.Out = c.Job + ".safetensors"
	}
	c.Timeout = max(c.Timeout, 30*time.Second)
	return c.WithCluster(ctx, func(limited context.Context, link *cli.Link, a authority.Authority) error {
		rec, err := follow.LoadJob(limited, a, c.Job)
		if err != nil {
			return err
		}
		sayAbsent(limited, link, a, rec)
		patience := follow.NewPatience(ctx, c.Timeout, cli.Waiting)
		defer patience.End()
		if c.Adapters {
			return c.adapters(patience, link, rec)
		}
		return takeModel(patience, link, rec, c.Out, !c.NoEval)
	})
}

// sayAbsent names the owners of shards that have no lease: reading the model waits for them.
func sayAbsent(ctx context.Context, link *cli.Link, a authority.Authority, rec *job.Record) {
	alive, err := admin.Nodes(ctx, a)
	absent := slices.DeleteFunc(follow.Distinct(admin.WhereIs(ctx, link.NATS(), rec).Owners), func(node string) bool { return slices.Contains(alive, node) })
	if err == nil && len(absent) > 0 {
		cli.Waiting(fmt.Sprintf("waiting for %s. %s", watch.List(absent), watch.ReplaceHint(rec.Name, time.Duration(rec.Spec.Timeouts.Replace))))
	}
}

// adapters saves what the job trained, without the model that it is for.
func (c *ModelCmd) adapters(ctx *follow.Patience, link *cli.Link, rec *job.Record) error {
	if rec.Spec.Model.Adapters == (job.Adapters{}) {
		return fmt.Errorf("job %q has no adapters: leave out --adapters", rec.Name)
	}
	p, err := plan.Compile(rec)
	if err != nil {
		return err
	}
	o, err := results.FetchWithProgress(ctx, link, p, nil, readProgress(ctx))
	if err != nil {
		return err
	}
	if err := rundir.SaveTensors(c.Out, p.Layout, o.Params, map[string]string{"format": "pt"}); err != nil {
		return err
	}
	fmt.Fprintf(besides(c.Out), "adapters of job %q at step %d saved in %s\n", rec.Name, o.Step, c.Out)
	return nil
}

// readProgress returns a function that reports the progress of reading a model to p.
func readProgress(p *follow.Patience) func(client.Progress) {
	return func(x client.Progress) {
		switch bytes := measure.FormatProgress(x.Done, x.Total); {
		case !x.Loading:
			p.Advance("reading the model: " + bytes)
		case x.Verifying != "":
			p.Advance("a server is " + x.Verifying)
		case x.Total > 0:
			p.Advance("the servers are loading the checkpoint: " + bytes)
		default:
			p.Advance("a server is verifying its checkpoint")
		}
	}
}

// besides returns the writer for messages to the user when a command's result goes to file. It is standard error if
// file is "-", which means standard output.
func besides(file string) io.Writer {
	if file == "-" {
		return os.Stderr
	}
	return cli.Out
}

// takeModel reads the model of an ended job, measures it if it may, and saves
// it.
func takeModel(ctx *follow.Patience, link *cli.Link, rec *job.Record, out string, eval bool) error {
	p, err := plan.Compile(rec)
	if err != nil {
		return err
	}
	var task *worker.Task
	if eval && !rec.Spec.HasRegisteredClients() { // Only the clients have data.
		if task, err = worker.NewTask(rec.Spec); err != nil && !errors.Is(err, worker.ErrOwnModel) {
			return fmt.Errorf("%w; tributary model --no-eval saves the model without measuring it", err)
		}
	}
	var o *results.Model
	if task == nil && results.Streams(rec) {
		cli.SaveMemory()
		o, err = results.Export(ctx, link, p, rec, out, readProgress(ctx))
	} else if o, err = results.FetchWithProgress(ctx, link, p, task, readProgress(ctx)); err == nil {
		err = rundir.SaveModelWithPrivacy(out, p.Layout, o.Params, rec, o.Privacy)
	}
	if err != nil {
		return err
	}
	w := besides(out)
	fmt.Fprintf(w, "model of job %q at step %d saved in %s\n", rec.Name, o.Step, out)
	fmt.Fprintf(w, "digest %s\n", o.Digest())
	for i, rows := range o.Rows {
		fmt.Fprintf(w, "table %s has %d rows, in %[1]s.ids and %[1]s.rows\n", p.Tables()[i].Name, rows)
	}
	if o.Privacy != nil {
		fmt.Fprintf(w, "privacy %v\n", o.Privacy)
	}
	if n := rec.FrozenTensors; n > 0 {
		fmt.Fprintf(w, "the file lacks the model's %d frozen tensors, which stay in the script: load it over them with load_state_dict(…, strict=False)\n", n)
	} else if rec.Spec.OwnWorkers() && rec.Submission == 0 { // earlier releases did not count them
		fmt.Fprintln(w, "the file has the trained tensors and buffers; if the model has frozen tensors, they are not in it")
	}
	if len(o.Measures) > 0 {
		fmt.Fprintln(w, results.MeasuresLine(o.Measures, ""))
	}
	switch prefix := strings.TrimSuffix(out, ".safetensors") + "-"; {
	case task == nil || out == "-" || !rec.Spec.Search.Landscape.IsZero():
	case rec.Spec.IsSearch():
		_, err = results.SaveSearch(prefix, task, o.Params, follow.NewProgress(true).Printf)
	case rec.Spec.Problem().Graph != nil:
		fmt.Fprintf(w, "graph in %s.csv and %[1]s.png\n", prefix+rundir.GraphFiles)
		err = results.SaveGraph(prefix+rundir.GraphFiles, task, o.Params)
	}
	return err
}
