package ctl

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"text/tabwriter"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/sitelink"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/measure"
)

// namesStudy reports whether the argument means the folder of a study. Without a slash it could also be a job's name,
// which wins over a study that has ended.
func (c *StatusCmd) namesStudy() bool {
	return namesStudy(&c.ClusterFlags, c.Job) || rundir.IsStudy(c.Job) && rundir.Locked(c.Job)
}

// printUnstored handles the error with which the cluster's store has answered for the job.
func (c *StatusCmd) printUnstored(ctx context.Context, link *cli.Link, err error) error {
	switch {
	case !errors.Is(err, admin.ErrNoJob):
	case sitelink.IsServed(ctx, link.NATS(), c.Job):
		return errServed(c.Job)
	case rundir.IsStudy(c.Job):
		return c.printStudy(cli.Out)
	}
	return c.printHalted(err)
}

// studyStatus is the output of `tributary status --json` for a study.
type studyStatus struct {
	StatusJSON
	Sites []rundir.Site `json:"sites,omitempty"`
}

// progress returns the completed rounds, with their total unless only a Flower app knows that.
func (s *studyStatus) progress() string {
	if s.Step > s.Steps || s.Steps == 0 && rundir.IsFlower(s.Dir) {
		return fmt.Sprint(s.Step)
	}
	return fmt.Sprintf("%d of %d", s.Step, s.Steps)
}

// describeStudy returns the job of the study in dir, and its summary if it has one.
func describeStudy(dir string) (*job.Spec, rundir.Summary, error) {
	if !rundir.IsFlower(dir) {
		spec, err := rundir.ReadJob(dir)
		return spec, rundir.ReadSummary(dir), err
	}
	study, err := rundir.ReadFlower(dir)
	summary, _ := os.ReadFile(filepath.Join(dir, rundir.SummaryFile)) // A study that was killed has none.
	return study.Spec(), rundir.ParseSummary(summary), err
}

func readStudy(dir string) (studyStatus, error) {
	spec, end, err := describeStudy(dir)
	if err != nil {
		return studyStatus{}, err
	}
	s := watch.Status{Job: spec.Name, State: cmp.Or(end.State, watch.Stopped), Steps: spec.StepCount(), Dir: dir}
	if rundir.Locked(dir) {
		s.State = watch.Running
	}
	if rounds, err := os.Open(filepath.Join(dir, rundir.RoundsFile)); err == nil {
		defer rounds.Close()
		s.Step = rundir.ReadLastLine(rounds).Round
		if rundir.IsFlower(dir) {
			s.Measures = lastMeasures(rounds)
		}
	}
	if rules, _ := rundir.ReadStudyRules(dir); rules.CorrectedAfter > 0 { // The script reports a damaged file.
		s.Numerics, s.NumericsFrom = job.CorrectedNumerics, rules.CorrectedAfter
	}
	file, _ := os.ReadFile(filepath.Join(dir, rundir.SiteStatusFile)) // A simulation has no sites.
	sites := rundir.ParseSiteStatus(file, s.State == watch.Running)
	s.WaitingFor = sites.Wait(time.Now())
	return studyStatus{StatusJSON{Status: s}, sites.Sites}, nil
}

// lastMeasures returns the metrics of the last complete line in a file of rounds.
func lastMeasures(rounds *os.File) []measure.Value {
	for line := range rundir.LastLines(rounds) {
		var x watch.Round
		if json.Unmarshal(line, &x) == nil {
			return append(x.Measures, x.ClientValues()...)
		}
	}
	return nil
}

// printStudy prints the status of the study in the folder that the argument names.
func (c *StatusCmd) printStudy(out io.Writer) error {
	s, err := readStudy(c.Job)
	if err != nil {
		return err
	}
	if c.JSON {
		return json.NewEncoder(out).Encode(s)
	}
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	fmt.Fprintf(w, "job\t%s: %s, %s rounds complete\n", s.Job, s.State, s.progress())
	if s.State == watch.Stopped {
		fmt.Fprintf(w, "\t%s\n", rundir.ResumeHint(c.Job))
	}
	if len(s.Measures) > 0 {
		fmt.Fprintf(w, "metrics\t%s\n", measure.List(s.Measures))
	}
	c.verdict(w, &s.Status, nil)
	printNumerics(w, &s.Status, "round")
	for _, x := range s.Sites {
		text := "no round yet"
		if x.LastRound > 0 {
			text = fmt.Sprintf("last round %d", x.LastRound)
		}
		if x.Absent {
			text += ", absent"
		}
		if !x.AwaitedSince.IsZero() {
			text += ", awaited"
		}
		if x.State != "" {
			text += "; it " + x.State
		}
		fmt.Fprintf(w, "site %s\t%s\n", x.Name, text)
	}
	return w.Flush()
}
