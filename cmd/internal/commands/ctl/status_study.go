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
	"tributary/job"
	"tributary/watch"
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

func readStudy(dir string) (studyStatus, error) {
	spec, err := rundir.ReadJob(dir)
	if err != nil {
		return studyStatus{}, err
	}
	s := watch.Status{Job: spec.Name, State: cmp.Or(rundir.ReadSummary(dir).State, watch.Stopped), Steps: spec.StepCount(), Dir: dir}
	if rundir.Locked(dir) {
		s.State = watch.Running
	}
	if rounds, err := os.Open(filepath.Join(dir, rundir.RoundsFile)); err == nil {
		defer rounds.Close()
		s.Step = rundir.ReadLastLine(rounds).Round
	}
	if rules, _ := rundir.ReadStudyRules(dir); rules.CorrectedAfter > 0 { // The script reports a damaged file.
		s.Numerics, s.NumericsFrom = job.CorrectedNumerics, rules.CorrectedAfter
	}
	file, _ := os.ReadFile(filepath.Join(dir, rundir.SiteStatusFile)) // A simulation has no sites.
	sites := rundir.ParseSiteStatus(file, s.State == watch.Running)
	s.WaitingFor = sites.Wait(time.Now())
	return studyStatus{StatusJSON{Status: s}, sites.Sites}, nil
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
	fmt.Fprintf(w, "job\t%s: %s, %d of %d rounds complete\n", s.Job, s.State, s.Step, s.Steps)
	if s.State == watch.Stopped {
		fmt.Fprintf(w, "\t%s\n", rundir.ResumeScript)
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
