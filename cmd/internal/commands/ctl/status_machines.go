package ctl

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"text/tabwriter"

	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/internal/core/watch"
)

// folder returns the folder of the job's run, or nil if none is known.
func (at location) folder(flags *follow.ClusterFlags) *localrun.Run {
	run := cmp.Or(at.active, at.ended)
	if run == nil && flags.Creds != "" { // The commands that launchers print name the keys in the run's folder.
		return &localrun.Run{Dir: filepath.Dir(filepath.Dir(flags.Creds))}
	}
	return run
}

// absence returns what a launcher on this machine knows about the absent machines of the job's run. One may wait to
// resume a run that has ended.
func (at location) absence(flags *follow.ClusterFlags) localrun.Absence {
	if run := at.folder(flags); run != nil {
		return run.Absence()
	}
	return localrun.Absence{}
}

// onReplacement returns the folder of a launcher that waits to join the run of a command's argument, or nil, and the job.
// [locate] finds no run in that folder. As there, a cluster comes before the runs, unless the argument is a path.
func onReplacement(flags *follow.ClusterFlags, arg string) (_ *localrun.Run, job string) {
	if run, job := localrun.OnReplacement(arg); run != nil && (localrun.IsPath(arg) || !flags.NamesCluster() && !hasDefaultBroker(flags)) {
		return run, job
	}
	return nil, ""
}

// printStanding prints the status of a stalled job, which the store cannot describe.
func (c *StatusCmd) printStanding(out io.Writer, s watch.Status) error {
	if c.JSON {
		return json.NewEncoder(out).Encode(StatusJSON{Status: s})
	}
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	if s.Steps == 0 { // This machine has no record of the job.
		fmt.Fprintf(w, "job\t%s: %s\n", s.Job, stalled)
		c.verdict(w, &s, nil)
		return w.Flush()
	}
	fmt.Fprintf(w, "job\t%s: %s, step %d of %d\n", s.Job, stalled, s.Step, s.Steps)
	c.verdict(w, &s, nil)
	printRecovery(w, &s, wordsOf(nil))
	return w.Flush()
}

// stalled replaces the state of a job that waits for absent machines, except in JSON.
const stalled = "stalled"

func stateInWords(s *watch.Status) string {
	if s.Stands() || len(s.NeededMachines) > 0 {
		return stalled
	}
	return s.State
}
