package ctl

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/comm"
	"tributary/internal/core/protocol"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/measure"
)

// StatusCmd is the command `status`, which shows a job's progress and what blocks it.
type StatusCmd struct {
	Job     string `arg:"" help:"Name of the job, or the folder of its run."`
	JSON    bool   `name:"json" help:"Print JSON."`
	Verbose bool   `short:"v" help:"Also show every shard, and the counters for debugging."`
	follow.ClusterFlags
}

// Run prints the status.
func (c *StatusCmd) Run(ctx context.Context) error {
	if c.namesStudy() {
		return c.printStudy(cli.Out)
	}
	if run, job := onReplacement(&c.ClusterFlags, c.Job); run != nil {
		s, _ := run.Absence().Status(job)
		return c.printStanding(cli.Out, s)
	}
	at, err := locate(&c.ClusterFlags, query{job: &c.Job})
	if err != nil {
		return err
	}
	absence := at.absence(&c.ClusterFlags)
	reported, stands := absence.Status(c.Job)
	if lacksStore(reported, stands) {
		return c.printStanding(cli.Out, reported)
	}
	if at.ended != nil {
		s, err := at.ended.Status(ctx, c.Job)
		if err != nil {
			return err
		}
		return c.printSaved(s, at.ended)
	}
	asking, loaded := at.untilStoreIsLost(ctx, &c.ClusterFlags, c.Job), false
	defer asking.end()
	err = c.WithAnyCluster(asking, func(ctx context.Context, link *cli.Link, a authority.Authority) error {
		rec, err := follow.LoadJob(ctx, a, c.Job)
		if err != nil && stands {
			return err
		} else if err != nil {
			return c.printUnstored(ctx, link, err)
		}
		if loaded = asking.answered(); !loaded {
			return asking.Err()
		}
		usage := make(chan []checkpoint.Usage, 1) // A silent server or store delays all requests, so they run together.
		go func() { usage <- askUsage(ctx, admin.NATSRequester(link.NATS()), a, c.Job) }()
		versions := make(chan error, 1)
		go func() { versions <- admin.CheckCluster(ctx, a) }()
		s := follow.NewPoller(link, rec).Status(ctx)
		err = admin.CountCopies(ctx, link.NATS(), a, &s)
		s.MissingRoutes = comm.MissingRoutes(ctx, link.NATS())
		absence.AddTo(&s)
		left := largeLeftBehind(<-usage)
		otherVersion := <-versions
		if c.JSON {
			out := StatusJSON{Status: s, LeftBehind: left}
			if otherVersion != nil {
				out.OtherVersion = otherVersion.Error()
			}
			return errors.Join(err, json.NewEncoder(cli.Out).Encode(out))
		}
		if otherVersion != nil {
			fmt.Fprintln(cli.Out, otherVersion)
		}
		return errors.Join(err, c.print(cli.Out, &s, rec, left))
	})
	if err != nil && !loaded { // The launchers may have noticed the absent machines only since.
		if reported, stands := at.absence(&c.ClusterFlags).Status(c.Job); stands {
			return c.printStanding(cli.Out, reported)
		}
	}
	return err
}

// StatusJSON is the output of `tributary status --json`.
type StatusJSON struct {
	watch.Status
	// KeptSteps are the steps of the retained checkpoints of a run that has ended.
	KeptSteps []uint64 `json:"kept_steps,omitempty"`
	// LeftBehind is set if the job's folders of that name take more than its checkpoints.
	LeftBehind *LeftBehind `json:"left_behind,omitempty"`
	// OtherVersion names the live servers that have another protocol than this program, and says what to upgrade.
	OtherVersion string `json:"other_version,omitempty"`
}

// statusWords are a job's words for a step and for a rank.
type statusWords struct{ step, rank string }

// wordsOf returns the words for a job. rec is nil if the job is unknown.
func wordsOf(rec *job.Record) statusWords {
	if rec != nil && rec.Spec.IsDecentralized() {
		return statusWords{"round", "node"}
	}
	if rec != nil && rec.Spec.IsFederated() {
		return statusWords{"round", "rank"}
	}
	return statusWords{"step", "rank"}
}

// print writes the status as a table: the progress, what the job waits for, the checkpoint and the processes.
func (c *StatusCmd) print(out io.Writer, s *watch.Status, rec *job.Record, left *LeftBehind) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	words := wordsOf(rec)
	if s.State == watch.Unknown {
		fmt.Fprintf(w, "job\t%s: unknown, %d %ss in all\n", s.Job, s.Steps, words.step)
		c.verdict(w, s, rec)
		return w.Flush()
	}
	age := ""
	if s.Age >= 2 && !s.Ended() {
		age = fmt.Sprintf(", as of %s ago", watch.Span(s.Age))
	}
	fmt.Fprintf(w, "job\t%s: %s, %s %d of %d%s\n", s.Job, stateInWords(s), words.step, s.Step, s.Steps, age)
	loss, evaluation := follow.FormatMeasures(s)
	fmt.Fprintf(w, "progress\t%s, %s, %.1f %ss/s, %.1f MB/s\n", loss, evaluation, s.StepsPerSec, words.step, s.MBPerSec)
	if s.Saving > 0 && !s.Ended() {
		fmt.Fprintf(w, "lossless\tcoding saves %.0f %% of the bytes on the links\n", 100*s.Saving)
	}
	if s.Privacy != nil {
		fmt.Fprintf(w, "privacy\t%v; the budget is %v\n", s.Privacy, rec.Spec.Privacy.Epsilon)
	}
	if s.Participation != nil {
		fmt.Fprintf(w, "updates\t%v\n", s.Participation)
	}
	if e := s.Embeddings; e != nil {
		fmt.Fprintf(w, "embeddings\t%v\n", e)
		for _, t := range e.Tables {
			fmt.Fprintf(w, "table %s\t%d rows, %s\n", t.Name, t.Rows, measure.FormatBytes(t.Bytes))
		}
	}
	if s.Reason != "" {
		fmt.Fprintf(w, "reason\t%s\n", s.Reason)
	}
	c.verdict(w, s, rec)
	printRecovery(w, s, words)
	printBackups(w, s, words)
	left.print(w)
	fmt.Fprintf(w, "coordinator\t%s; metrics in %s\n", cmp.Or(s.Coordinator, rec.Coordinator), s.Dir)
	if c.Verbose {
		fmt.Fprintf(w, "decisions\t%d; recovery generation %d, rank assignment %d\n", s.Decisions, s.Timeline, s.View)
	}
	workers := s.Workers
	if rec.Spec.HasRegisteredClients() {
		c.printClients(w, s, rec.Spec.Federated.Clients)
		workers = nil
	}
	for _, x := range workers {
		fmt.Fprintf(w, "worker %s\t%s, %ss [%s]", x.Name, workerState(s, x), words.rank, rankRuns(x.Ranks))
		if x.Round > 0 {
			fmt.Fprintf(w, ", after round %d", x.Round)
		}
		if c.Verbose {
			fmt.Fprintf(w, ", process %d", x.Incarnation)
		}
		fmt.Fprintln(w)
	}
	sayLearners(w, s.Learners, s.Goodput)
	for _, x := range s.Shards {
		if x.Node == "" && x.ID < len(rec.Owners) {
			x.Node = rec.Owners[x.ID]
		}
		if c.Verbose || blocks(x, s.WaitingFor) {
			c.printShard(w, x)
		}
	}
	return w.Flush()
}

// printSaved prints the status of a job whose run has ended.
func (c *StatusCmd) printSaved(s watch.Status, run *localrun.Run) error {
	history, err := run.History(s.Job)
	if err != nil { // The folder has only a local backup.
		history = &localrun.History{}
	}
	left := largeLeftBehind(run.Usage(s.Job))
	if c.JSON {
		out := StatusJSON{Status: s}
		out.KeptSteps = history.KeptSteps()
		out.LeftBehind = left
		return json.NewEncoder(cli.Out).Encode(out)
	}
	w := tabwriter.NewWriter(cli.Out, 0, 8, 2, ' ', 0)
	words := wordsOf(history.Record)
	fmt.Fprintf(w, "job\t%s: %s, %s %d of %d\n", s.Job, s.State, words.step, s.Step, s.Steps)
	if s.Loss != 0 {
		fmt.Fprintf(w, "progress\tloss %s\n", measure.Number(s.Loss))
	}
	if s.State != watch.Finished {
		fmt.Fprintf(w, "reason\t%s\n\tThe command that started the run resumes it.\n", s.Reason)
	}
	printRecovery(w, &s, words)
	printChoices(w, run, history)
	left.print(w)
	fmt.Fprintf(w, "metrics\tin %s\n", s.Dir)
	return w.Flush()
}

// ageOf returns a suffix with the time since a checkpoint was recorded, or "" if that is unknown.
func ageOf(recorded time.Time) string {
	if recorded.IsZero() {
		return ""
	}
	return fmt.Sprintf(", %v ago", max(0, time.Since(recorded)).Truncate(time.Second))
}

// printRecovery writes the rows on the latest checkpoint, and on what failures and upgrades have done to the job.
func printRecovery(w io.Writer, s *watch.Status, words statusWords) {
	switch {
	case s.CheckpointLead > 0:
		fmt.Fprintf(w, "checkpoint\tat step %d, with the fastest rank at step %d%s\n", s.Checkpoint, s.Checkpoint+s.CheckpointLead, ageOf(s.CheckpointTime))
	case s.Checkpoint == 0:
		fmt.Fprintln(w, "checkpoint\tnone yet")
	default:
		fmt.Fprintf(w, "checkpoint\tat %s %d%s\n", words.step, s.Checkpoint, ageOf(s.CheckpointTime))
	}
	if s.NoExtra != "" {
		fmt.Fprintf(w, "\textra checkpoints are suspended: %s\n", s.NoExtra)
	}
	if s.Copies != nil {
		fmt.Fprintf(w, "copies\t%d of every part of that checkpoint on live servers%s\n", *s.Copies, withoutServers(s.Uncounted))
	}
	if s.Rollbacks > 0 {
		fmt.Fprintf(w, "rollbacks\t%d to a checkpoint\n", s.Rollbacks)
	}
	for _, t := range s.StepTimeouts[max(0, len(s.StepTimeouts)-3):] {
		fmt.Fprintf(w, "timed out\t%.0f s ago, %v\n", t.Ago, t)
	}
	if s.Skipped > 0 {
		fmt.Fprintf(w, "skipped\t%s\n", protocol.SkippedWarning(s.Skipped))
	}
	if s.ShardMoves > 0 {
		fmt.Fprintf(w, "moves\t%d of shards between servers, %d of %ss between workers\n", s.ShardMoves, s.RankMoves, words.rank)
	}
	printNumerics(w, s, words.step)
	if s.EFResets > 0 {
		fmt.Fprintf(w, "ef_resets\t%d: each time, a rank lost its error-feedback residual and restarted it at zero\n", s.EFResets)
	}
}

// workerState says whether worker x is alive, and how much it has delayed the job.
func workerState(s *watch.Status, x watch.Worker) string {
	state := "alive"
	switch {
	case s.Ended() && s.State != watch.Halted:
		state = "ended with the job"
	case !x.Alive:
		state = fmt.Sprintf("lost, silent for %.1f s", x.Silent)
	}
	if x.Awaited >= 0.01 && !s.Ended() {
		state += fmt.Sprintf(", blocked the job for %.0f %% of the last 10 s", 100*x.Awaited)
	}
	if x.Dropped > 0 {
		state += fmt.Sprintf(", dropped %d outdated or unexpected messages of other nodes", x.Dropped)
	}
	return state
}

// blocks reports whether shard x is a cause of the wait: the job waits for one of the shard's servers or for its disk.
func blocks(x watch.Shard, wait *watch.Wait) bool {
	if wait == nil || wait.Kind != watch.ForServer && wait.Kind != watch.ForCheckpoint {
		return false
	}
	return !x.Present || slices.Contains(wait.Names, x.Node) || slices.Contains(wait.Names, x.Backup)
}

func (c *StatusCmd) printShard(w io.Writer, x watch.Shard) {
	fmt.Fprintf(w, "shard %d\t%s", x.ID, x.Node)
	if x.Backup != "" {
		fmt.Fprintf(w, ", backup on %s", x.Backup)
	}
	if c.Verbose {
		fmt.Fprintf(w, ", term %d, versions %d to %d", x.Epoch, x.Lo, x.Hi)
	}
	switch {
	case !x.Present:
		fmt.Fprint(w, ", no heartbeat")
	case len(x.Missing) > 0:
		fmt.Fprintf(w, ", waiting for ranks %v", x.Missing)
	}
	if len(x.Holders) > 0 {
		fmt.Fprintf(w, "; checkpoint on %s", watch.List(x.Holders))
	}
	fmt.Fprintln(w)
}

// verdict prints what the job is waiting for, even if the wait has just begun, and any warnings about the job.
// Suggested commands include the address of the broker that this command uses.
func (c *StatusCmd) verdict(w io.Writer, s *watch.Status, rec *job.Record) {
	hint := func(text, command string) {
		if v := c.Complete(watch.Verdict{Hint: text, Command: command}, s, rec); text != "" {
			fmt.Fprintf(w, "\t%s\n", strings.TrimSpace(v.Hint+" "+v.Command))
		}
	}
	if s.State == watch.Halted && rec != nil {
		v := s.Verdict()
		hint(v.Hint, v.Command)
	}
	if x := s.WaitingFor; x != nil {
		since := "" // empty if the wait is unknown or has just begun
		if x.Seconds >= 0.5 {
			since = ", for " + watch.Span(x.Seconds)
		}
		fmt.Fprintf(w, "waiting for\t%s%s\n", x, since)
		hint(x.Hint, x.Command)
		if s.Moving != "" && !s.Ended() { // Without a wait, the verdict below names the move.
			fmt.Fprintf(w, "pending\ta pause at a checkpoint, after which the job resumes by itself; reason: %s\n", s.Moving)
		}
	}
	if s.MissingRoutes != "" {
		fmt.Fprintf(w, "trouble\t%s\n", s.MissingRoutes)
		hint("Start any broker that is down, and check that the brokers can reach each other's route ports.", "")
	}
	v, fewCopies := s.CopiesVerdict()
	if x := s.Verdict(); !fewCopies && x.Level == watch.Late && (s.WaitingFor == nil || s.Moving == "") { // The rows above have the others.
		v = x
	}
	if v.Level != watch.Fine {
		fmt.Fprintf(w, "trouble\t%s\n", v.Text)
		hint(v.Hint, v.Command)
	}
	if x, warns := s.BackupsVerdict(); warns && x.Text != v.Text && s.Moving == "" {
		fmt.Fprintf(w, "trouble\t%s\n", x.Text)
		hint(x.Hint, "")
	}
	if x := s.SameData; x != nil && x.Text != v.Text { // Ranks read the same data. v may be another warning.
		fmt.Fprintf(w, "trouble\t%s\n", x.Text)
		hint(x.Hint, "")
	}
	printed := map[string]bool{v.Text: true}
	for _, verdict := range []func() (watch.Verdict, bool){s.AbsenceVerdict, s.VanishedVerdict, s.LossVerdict, s.ExcessVerdict, s.EmbeddingsVerdict, s.UnevenVerdict, s.UnreachableVerdict} {
		if x, warns := verdict(); warns && !printed[x.Text] {
			printed[x.Text] = true
			fmt.Fprintf(w, "trouble\t%s\n", x.Text)
			hint(x.Hint, x.Command)
		}
	}
}

// withoutServers returns ", not counting " followed by the given server names, or "" if there are none.
func withoutServers(names []string) string {
	if len(names) == 0 {
		return ""
	}
	return ", not counting " + watch.List(names)
}

// printNumerics prints from which step or round the job computes differently, if an earlier release has begun it.
func printNumerics(w io.Writer, s *watch.Status, unit string) {
	if s.NumericsFrom > 0 {
		fmt.Fprintf(w, "numerics\tversion %d since %s %d; the result is not bitwise identical to a run with one version\n", s.Numerics, unit, s.NumericsFrom)
	}
}
