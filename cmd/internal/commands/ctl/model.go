package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/frontend/results"
	"tributary/cmd/internal/local/export"
	"tributary/cmd/internal/local/rundir"
	"tributary/comm"
	"tributary/internal/client"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/plan"
	"tributary/measure"
	"tributary/optim"
	"tributary/worker"
)

// ModelCmd saves the model of a job in a cluster.
type ModelCmd struct {
	Job      string   `arg:"" help:"Name of the job, or the folder of its run. The model comes from its latest checkpoint, unless it is a running DiLoCo job."`
	Out      string   `short:"o" help:"File to write, in the safetensors format (default: JOB.safetensors, or JOB-since-STEP.safetensors); - is standard output." type:"path" placeholder:"FILE"`
	Since    *uint64  `help:"Of the embedding tables, save only the rows that have changed after this step, at which an earlier file was saved." placeholder:"STEP" env:"-"`
	State    bool     `help:"Add the optimizer's state, for a new job that starts from the file (model.init)." env:"-"`
	NoEval   bool     `help:"Skip the evaluation on the job's test data, which must be on this machine."`
	Adapters bool     `help:"Save the job's adapters alone, unmerged. A PEFT adapter becomes a folder for PeftModel.from_pretrained (default: JOB-adapter), unless -o ends with .safetensors. With model.adapters, their model need not be on this machine."`
	Best     bool     `help:"Of a study with keep_best, save the best model instead of the latest." env:"-"`
	Allow    []string `help:"Save the weights of a script although it would save other ones: last-write if its loop writes to them after a step, training-weights for a schedule-free optimizer." enum:"last-write,training-weights" placeholder:"NAME" env:"-"`
	JSON     bool     `help:"Print the step and the digest as JSON." env:"-"`
	rundir.OutputFlags
	stepFlag
	follow.ClusterFlags `set:"timeout=30s"`

	peft   *job.PEFTAdapter // set if the command saves such an adapter
	uneven bool             // the ranks of the exported checkpoint are at different steps
	ended  bool             // the job has finished
}

// Run fetches the job's model from the servers, evaluates it and writes it to a file.
func (c *ModelCmd) Run(ctx context.Context) error {
	if namesStudy(&c.ClusterFlags, c.Job) {
		return c.takeStudy(c.Job)
	}
	if c.Best {
		return errors.New("only the folder of a study of simulate or run_server has a best model: leave out --best")
	}
	at, err := locateCheckpoint(&c.ClusterFlags, &c.Job)
	if err != nil {
		return err
	}
	if err := c.resolveOutput(); err != nil {
		return err
	}
	return c.read(ctx, at, &c.ClusterFlags, c.Job, c)
}

// resolveOutput checks the flag -o, if it is given. Its default depends on the job; see [ModelCmd.defaultOutput].
func (c *ModelCmd) resolveOutput() error {
	if c.Out == "" {
		return nil
	}
	return rundir.ResolveOutput(&c.Out)
}

func (c *ModelCmd) defaultOutput(job string) string {
	switch {
	case c.peft != nil:
		return job + "-adapter"
	case c.Since != nil: // A file of changed rows must not overwrite the full export.
		return fmt.Sprintf("%s-since-%d.safetensors", job, *c.Since)
	}
	return job + ".safetensors"
}

// take fetches the model of the job rec and saves it. It also evaluates the model, unless the flags or the kind of job
// rule that out.
func (c *ModelCmd) take(ctx context.Context, link *cli.Link, a authority.Authority, rec *job.Record) error {
	files, err := newCheckpoint(link, rec, c.Timeout)
	if err == nil {
		err = c.check(rec)
	}
	if err != nil {
		return err
	}
	task, err := c.task(rec)
	if err != nil {
		return err
	}
	defer files.Close()
	opened, err := c.open(ctx, a, files)
	if err != nil {
		return err
	}
	var o *results.Model
	if opened {
		o, err = c.fromFiles(ctx, files, task)
	} else {
		o, err = c.fromShards(ctx, link, a, files, task)
	}
	if err != nil {
		return err
	}
	if err := c.report(o, rec, task); err != nil || opened || files.Plan.BaseBytes == 0 {
		return err
	}
	return fmt.Errorf("the file has only the trained tensors and lacks the quantized base, because job %q has no readable checkpoint of this step: "+
		"load it over the base in your script, or train the job further and export it again", rec.Name)
}

func (c *ModelCmd) readStored(ctx, _ context.Context, link *cli.Link, a authority.Authority, rec *job.Record) error {
	return c.take(ctx, link, a, rec)
}

// readSaved is [ModelCmd.take] for a job whose run has ended or is stalled.
func (c *ModelCmd) readSaved(ctx context.Context, saved savedSource) error {
	if err := c.check(saved.Record); err != nil {
		return err
	}
	task, err := c.task(saved.Record)
	if err != nil {
		return err
	}
	files, err := saved.Checkpoint(ctx, newProgressPrinter())
	if err != nil {
		return err
	}
	defer files.Close()
	warnOfSkippedSteps(files.State)
	o, err := c.fromFiles(ctx, files, task)
	if err != nil {
		return err
	}
	return c.report(o, saved.Record, task)
}

func warnOfSkippedSteps(led *ledger.State) {
	if led.Skipped > 0 {
		cli.Waiting("warning: " + protocol.SkippedWarning(led.Skipped))
	}
}

// newCheckpoint returns a reader of the job's latest checkpoint, which prints progress. The caller must call Open.
func newCheckpoint(link *cli.Link, rec *job.Record, wait time.Duration) (*admin.Checkpoint, error) {
	p, err := plan.Compile(rec)
	return &admin.Checkpoint{Ask: admin.NATSRequester(link.NATS()), Record: rec, Plan: p, Wait: wait,
		Progress: newProgressPrinter(), Received: func() uint64 { return comm.Received(link.Control) }}, err
}

// newProgressPrinter returns a function that prints at most one of its texts in two seconds.
func newProgressPrinter() func(string) {
	printed := time.Now()
	return func(text string) {
		if time.Since(printed) >= 2*time.Second {
			printed = time.Now()
			cli.Waiting(text)
		}
	}
}

// check chooses the outputs. It returns an error if the flags do not fit the job, or if an output would replace a file
// of the user's.
func (c *ModelCmd) check(rec *job.Record) error {
	if c.Adapters {
		c.peft = rec.PEFT
	}
	c.Out = cmp.Or(c.Out, c.defaultOutput(rec.Name))
	switch {
	case c.peft != nil && c.peft.Problem != "":
		return fmt.Errorf("job %q cannot be saved as one adapter, because %s: leave out --adapters, and load the file over the model with load_state_dict(…, strict=False)", rec.Name, c.peft.Problem)
	case c.peft != nil && (c.State || c.Since != nil):
		return errors.New("the adapter of PEFT holds only its weights: leave out --adapters")
	case c.Adapters && c.peft == nil && rec.Spec.Model.Adapters == (job.Adapters{}):
		return fmt.Errorf("job %q has no adapters: leave out --adapters", rec.Name)
	case c.Since != nil && !rec.Spec.HasTables():
		return fmt.Errorf("--since selects rows of embedding tables, and job %q has none: leave it out", rec.Name)
	case c.Since != nil && c.State:
		return errors.New("a job cannot start from a file of changed rows: leave out --since or --state")
	case c.State && rec.Spec.Optimizer.Rule == optim.External:
		return fmt.Errorf("the optimizer of job %q runs in the workers, and a model file cannot hold its state: "+
			"leave out --state, or save all state with tributary backup", rec.Name)
	case c.State && !results.Plain(rec):
		return fmt.Errorf("the model file of job %q has other tensors than the job trains, so --state does not fit it: tributary backup saves all state", rec.Name)
	}
	s := *rec.Spec
	if s.Model.Adapters == (job.Adapters{}) { // Only the merging of adapters reads the initial model again.
		s.Model.Init = ""
	}
	return c.CheckOutputs("-o", rundir.InputsOf(&s), c.outputs(rec.Spec)...)
}

// outputs returns the files that the command writes for the job s.
func (c *ModelCmd) outputs(s *job.Spec) []rundir.Output {
	if c.peft != nil {
		return rundir.PEFTOutputs(c.Out)
	}
	all := []rundir.Output{{Path: c.Out, Kind: rundir.KindModel}}
	if c.evaluates(s) && c.Out != "-" {
		all = append(all, rundir.ReportOutputs(c.reportPrefix(), s)...)
	}
	return all
}

// reportPrefix returns the beginning of the names of the tables and plots that accompany the model.
func (c *ModelCmd) reportPrefix() string { return strings.TrimSuffix(c.Out, ".safetensors") + "-" }

// evaluates reports whether the model is evaluated. The data of registered clients stay with them.
func (c *ModelCmd) evaluates(s *job.Spec) bool {
	return !c.NoEval && !c.Adapters && !c.State && !c.JSON && !s.HasRegisteredClients()
}

// task returns the task on which the model is evaluated, or nil if it is not evaluated.
func (c *ModelCmd) task(rec *job.Record) (*worker.Task, error) {
	if !c.evaluates(rec.Spec) {
		return nil, nil
	}
	task, err := worker.NewTask(rec.Spec)
	if err != nil && !errors.Is(err, worker.ErrOwnModel) {
		return nil, fmt.Errorf("%w; tributary model --no-eval saves the model without measuring it", err)
	}
	return task, nil
}

// open opens the job's latest checkpoint, or reports false if the caller must fetch the model from the shards instead.
// The shards have a newer model while a DiLoCo job runs or a job writes its last checkpoint. The shards also serve an
// ended job whose files cannot be exported: a job at step 0, a job stopped in the middle of a step, or a job with a
// damaged file or with files in the first release's format.
func (c *ModelCmd) open(ctx context.Context, a authority.Authority, files *admin.Checkpoint) (bool, error) {
	limited, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	led, err := c.readLedger(limited, a, files.Plan)
	if err != nil {
		return false, err
	}
	warnOfSkippedSteps(led)
	c.ended = led.Finished
	switch {
	case c.Since != nil || c.State || led.Halted:
	case led.Finished || led.AtStop() && !led.Moving:
		files.Wait = 0
		defer func() { files.Wait = c.Timeout }()
		return files.Open(ctx, a) == nil && export.Check(files, false) == nil, nil
	case files.Record.Spec.HasFragments() || led.Stopped && !led.Moving:
		return false, nil
	}
	return true, files.Open(ctx, a)
}

// readLedger returns the job's decisions. Only checkpoints hold a quantized base, so if a job with one is stopping, it
// waits for the last checkpoint until ctx ends.
func (c *ModelCmd) readLedger(ctx context.Context, a authority.Authority, p *plan.Pipeline) (*ledger.State, error) {
	for {
		decided, err := admin.ReadDecided(ctx, a, c.Job, ledger.State{})
		if err != nil {
			return nil, err
		}
		led := decided.Sum()
		isStopping := led.Stopped && !led.Moving && !led.Halted && !led.Finished && !led.AtStop()
		if p.BaseBytes == 0 || !isStopping || !admin.Sleep(ctx, 200*time.Millisecond) {
			return led, nil
		}
	}
}

// fromFiles saves the model in an open checkpoint.
func (c *ModelCmd) fromFiles(ctx context.Context, files *admin.Checkpoint, task *worker.Task) (*results.Model, error) {
	c.uneven = export.Uneven(files)
	if c.Since != nil && *c.Since > files.Step() {
		return nil, fmt.Errorf("--since %d: the latest checkpoint of job %q is at step %d: give the step of an earlier file", *c.Since, c.Job, files.Step())
	}
	if err := export.Check(files, c.State); err != nil {
		return nil, err
	}
	if hasScript(files) {
		if err := c.checkScript(export.FirstHead(ctx, files)); err != nil {
			return nil, err
		}
	}
	if task == nil && !c.Adapters && results.Plain(files.Record) {
		cli.SaveMemory()
		return results.ExportCheckpoint(ctx, files, c.Out, export.Options{Since: c.Since, State: c.State})
	}
	o, err := results.FetchCheckpoint(ctx, files, task)
	if err != nil {
		return nil, err
	}
	return o, c.save(o, files.Record)
}

// hasScript reports whether the job's ranks may have the notes of a torch loop.
func hasScript(files *admin.Checkpoint) bool {
	s := files.Record.Spec
	return s.OwnWorkers() && files.Plan.RankState && !s.IsFederated() && !s.HasFragments()
}

// checkScript refuses weights that are not those which the job's script would save. It gets the result of reading the
// head of rank 0's state.
func (c *ModelCmd) checkScript(head []byte, err error) error {
	for _, f := range export.Findings(head) {
		if !slices.Contains(c.Allow, f.Name) {
			return fmt.Errorf("job %q %s; if you mean it, pass --allow %s", c.Job, f.Text, f.Name)
		}
	}
	return err
}

// fromShards fetches the model from the shards and saves it. It uses only the Record and Plan fields of files.
func (c *ModelCmd) fromShards(ctx context.Context, link *cli.Link, a authority.Authority, files *admin.Checkpoint, task *worker.Task) (*results.Model, error) {
	patience := follow.NewPatience(ctx, c.Timeout, cli.Waiting)
	defer patience.End()
	sayAbsent(patience, link, a, files.Record)
	if c.ended && hasScript(files) {
		states, err := client.Reader{Data: link.Data, Control: link.Control}.FetchStates(patience, files.Plan, 1)
		if err := c.checkScript(slices.Concat(states.Heads...), err); err != nil {
			return nil, err
		}
	}
	if task == nil && !c.Adapters && results.Streams(files.Record) {
		cli.SaveMemory()
		return results.Export(patience, link, files.Plan, files.Record, c.Out, readProgress(patience))
	}
	o, err := results.FetchWithProgress(patience, link, files.Plan, task, readProgress(patience))
	if err != nil {
		return nil, err
	}
	return o, c.save(o, files.Record)
}

// save writes a model whose parameters are in memory.
func (c *ModelCmd) save(o *results.Model, rec *job.Record) error {
	if c.peft != nil {
		return c.savePEFT(o, rec)
	}
	if c.Adapters {
		meta := rundir.BaseMetadata()
		worker.DescribeAdapters(rec, meta)
		return rundir.SaveTensors(c.Out, o.Pipeline.Layout, o.Params, meta)
	}
	return rundir.SaveModelWithPrivacy(c.Out, o.Pipeline.Layout, o.Params, rec, o.Privacy)
}

func (c *ModelCmd) savePEFT(o *results.Model, rec *job.Record) error {
	meta, err := rundir.ModelMetadata(rec, o.Privacy)
	if err != nil {
		return err
	}
	others, err := rundir.SavePEFT(c.Out, o.Pipeline.Layout, o.Params, c.peft, meta)
	if len(others) > 0 {
		cli.Waiting(fmt.Sprintf("the job also has %d tensors outside of the PEFT model, such as %s, which only its whole model file holds", len(others), others[0]))
	}
	return err
}

// sayAbsent tells the user which servers of the job's shards are down (hold no lease), because reads wait for them.
func sayAbsent(ctx context.Context, link *cli.Link, a authority.Authority, rec *job.Record) {
	alive, err := admin.Nodes(ctx, a)
	absent := slices.DeleteFunc(follow.Distinct(admin.WhereIs(ctx, link.NATS(), rec).Owners), func(node string) bool { return slices.Contains(alive, node) })
	if err == nil && len(absent) > 0 {
		cli.Waiting(fmt.Sprintf("waiting for %s. %s", watch.List(absent), watch.ReplaceHint(rec.Name, time.Duration(rec.Spec.Timeouts.Replace))))
	}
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

// besides returns the writer for messages to the user, given the name of the command's output file. If that name is
// "-", the output takes standard output, so messages go to standard error.
func besides(file string) io.Writer {
	if file == "-" {
		return os.Stderr
	}
	return cli.Out
}

// report describes the saved model o, and saves the reports and plots that belong to it.
func (c *ModelCmd) report(o *results.Model, rec *job.Record, task *worker.Task) (err error) {
	out, w := c.Out, besides(c.Out)
	if c.JSON {
		return rundir.WriteJSONLine(w, map[string]any{"job": rec.Name, "step": o.Step, "digest": o.Digest()})
	}
	if c.Adapters {
		fmt.Fprintf(w, "adapters of job %q at step %d saved in %s\n", rec.Name, o.Step, out)
		if c.peft != nil {
			fmt.Fprintf(w, "digest %s\n", o.Digest())
		}
		return nil
	}
	fmt.Fprintf(w, "model of job %q at step %d saved in %s\n", rec.Name, o.Step, out)
	fmt.Fprintf(w, "digest %s\n", o.Digest())
	for i, rows := range o.Rows {
		t, which := &o.Pipeline.Tables()[i], ""
		if c.Since != nil && c.uneven && t.Expire > 0 {
			which = " (all of them, because they expire and the ranks stopped at different steps)"
		} else if c.Since != nil && t.HasSteps() {
			which = fmt.Sprintf(" that changed after step %d", *c.Since)
		} else if c.Since != nil {
			which = " (all of them, because version 0.2 submitted the job and its rows keep no steps)"
		}
		fmt.Fprintf(w, "table %s has %d rows%s, in %[1]s.ids and %[1]s.rows\n", t.Name, rows, which)
	}
	if o.Privacy != nil {
		fmt.Fprintf(w, "privacy %v\n", o.Privacy)
	}
	if n := rec.FrozenTensors; n > 0 {
		fmt.Fprintf(w, "the file lacks the model's %d frozen tensors, which stay in the script: load it over them with load_state_dict(…, strict=False)\n", n)
	} else if rec.Spec.OwnWorkers() && rec.Submission.IsDerived() { // Earlier releases did not count the frozen tensors.
		fmt.Fprintln(w, "the file has the trained tensors and buffers; if the model has frozen tensors, they are not in it")
	}
	if rec.PEFT != nil && rec.PEFT.Problem == "" {
		fmt.Fprintln(w, "the tensors have the model's own names, which PEFT may skip silently: for its format, add --adapters")
	}
	if len(o.Measures) > 0 {
		fmt.Fprintln(w, results.MeasuresLine(o.Measures, ""))
	}
	for _, line := range results.Remarks(task, o.Measures, o.Baseline) {
		fmt.Fprintln(w, line)
	}
	switch prefix := c.reportPrefix(); {
	case task == nil || out == "-" || !rec.Spec.Search.Landscape.IsZero():
	case rec.Spec.IsSearch():
		_, err = results.SaveSearch(prefix, task, o.Params, follow.NewProgress(true).Printf)
	case rec.Spec.Problem().Graph != nil:
		fmt.Fprintf(w, "graph in %s.csv and %[1]s.png\n", prefix+rundir.GraphFiles)
		err = results.SaveGraph(prefix+rundir.GraphFiles, task, o.Params)
	}
	return err
}
