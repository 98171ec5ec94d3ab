package ctl

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/cli"
	"tributary/cmd/internal/follow"
	"tributary/job"
	"tributary/watch"
)

// StatusCmd shows one job.
type StatusCmd struct {
	Job  string `arg:"" help:"Name of the job."`
	JSON bool   `name:"json" help:"Print JSON."`
	follow.ClusterFlags
}

// Run prints the status.
func (c *StatusCmd) Run(ctx context.Context) error {
	return c.WithCluster(ctx, func(ctx context.Context, link *cli.Link, a authority.Authority) error {
		rec, err := follow.LoadJob(ctx, a, c.Job)
		if err != nil {
			return c.printHalted(err)
		}
		s := follow.NewPoller(link, rec).Status(ctx)
		err = admin.CountCopies(ctx, link.NATS(), a, &s)
		if c.JSON {
			return errors.Join(err, json.NewEncoder(cli.Out).Encode(statusJSON(s)))
		}
		return errors.Join(err, c.print(&s, rec))
	})
}

// StatusJSON is a status with the fields that it had in commit 84be7ef.
type StatusJSON struct {
	watch.Status
	Since float64 `json:"waiting_seconds,omitempty"` // now in waiting_for
}

func statusJSON(s watch.Status) StatusJSON {
	old := StatusJSON{Status: s}
	if s.WaitingFor != nil {
		old.Since = s.WaitingFor.Seconds
	}
	return old
}

func (c *StatusCmd) print(s *watch.Status, rec *job.Record) error {
	w := tabwriter.NewWriter(cli.Out, 0, 8, 2, ' ', 0)
	if s.State == watch.Unknown {
		fmt.Fprintf(w, "job\t%s: unknown, %d steps in all\n", s.Job, s.Steps)
		c.verdict(w, s)
		return w.Flush()
	}
	old := ""
	if s.Age >= 2 && !s.Ended() {
		old = fmt.Sprintf(", as of %s ago", watch.Span(s.Age))
	}
	fmt.Fprintf(w, "job\t%s: %s, step %d of %d%s\n", s.Job, s.State, s.Step, s.Steps, old)
	if s.Reason != "" {
		fmt.Fprintf(w, "reason\t%s\n", s.Reason)
	}
	c.verdict(w, s)
	loss, judged := follow.FormatMeasures(s)
	fmt.Fprintf(w, "progress\t%s, %s, %.1f steps/s, %.1f MB/s\n", loss, judged, s.StepsPerSec, s.MBPerSec)
	fmt.Fprintf(w, "timeline\t%d (view %d, %d decisions); latest checkpoint at step %d\n", s.Timeline, s.View, s.Decisions, s.Checkpoint)
	if s.Copies != nil {
		fmt.Fprintf(w, "copies\t%d of every part of that checkpoint on live servers\n", *s.Copies)
	}
	if s.NumericsFrom > 0 {
		fmt.Fprintf(w, "numerics\tversion %d since step %d, an earlier one before: other bits than with either alone\n", s.Numerics, s.NumericsFrom)
	}
	if s.EFResets > 0 {
		fmt.Fprintf(w, "ef_resets\t%d: so often what a rank had held back was lost, and its error feedback began anew\n", s.EFResets)
	}
	fmt.Fprintf(w, "coordinator\t%s; metrics in %s\n", cmp.Or(s.Coordinator, rec.Coordinator), s.Dir)
	if s.ShardMoves > 0 {
		fmt.Fprintf(w, "moves\t%d of shards between servers, %d of ranks between workers\n", s.ShardMoves, s.RankMoves)
	}
	for _, x := range s.Workers {
		state := "alive"
		switch {
		case s.Ended() && s.State != "halted":
			state = "ended with the job"
		case !x.Alive:
			state = fmt.Sprintf("lost, silent for %.1f s", x.Silent)
		}
		if x.Awaited >= 0.01 && !s.Ended() {
			state += fmt.Sprintf(", awaited for %.0f %% of the last 10 s", 100*x.Awaited)
		}
		fmt.Fprintf(w, "worker %s\t%s, incarnation %d, ranks [%s]\n", x.Name, state, x.Incarnation, rankRuns(x.Ranks))
	}
	sayLearners(w, s.Learners, s.Goodput)
	for _, x := range s.Shards {
		owner := x.Node
		if owner == "" && x.ID < len(rec.Owners) {
			owner = rec.Owners[x.ID]
		}
		missing := ""
		if len(x.Missing) > 0 {
			missing = fmt.Sprintf(", lacks ranks %v", x.Missing)
		}
		if !x.Present {
			missing = ", not heard of"
		}
		if len(x.Holders) > 0 {
			missing += "; checkpoint on " + watch.List(x.Holders)
		}
		fmt.Fprintf(w, "shard %d\t%s, epoch %d, versions %d to %d%s\n", x.ID, owner, x.Epoch, x.Lo, x.Hi, missing)
	}
	return w.Flush()
}

// verdict says whom the job waits for, however short, or what else is to be said. Commands
// find the broker that this one has found.
func (c *StatusCmd) verdict(w io.Writer, s *watch.Status) {
	hint := func(text, command string) {
		if command != "" && (c.NATS != "" || len(c.Join) > 0) {
			command += " " + c.At()
		}
		if text != "" {
			fmt.Fprintf(w, "\t%s\n", strings.TrimSpace(text+" "+command))
		}
	}
	if x := s.WaitingFor; x != nil {
		since := "" // where nobody knows, or just now
		if x.Seconds >= 0.5 {
			since = ", for " + watch.Span(x.Seconds)
		}
		fmt.Fprintf(w, "waiting for\t%s%s\n", x, since)
		hint(x.Hint, x.Command)
	}
	v, fewCopies := s.CopiesVerdict()
	if !fewCopies && s.WaitingFor == nil && s.State != watch.Halted {
		v = s.Verdict()
	}
	if v.Level != watch.Fine {
		fmt.Fprintf(w, "trouble\t%s\n", v.Text)
		hint(v.Hint, v.Command)
	}
	if x := s.SameData; x != nil && x.Text != v.Text { // another verdict must not hide it
		fmt.Fprintf(w, "trouble\t%s\n", x.Text)
		hint(x.Hint, "")
	}
}
