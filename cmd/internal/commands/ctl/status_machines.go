package ctl

import (
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"text/tabwriter"

	"tributary/cmd/internal/launcher/localrun"
	"tributary/watch"
)

// absenceAt returns what a launcher on this machine knows about the absent machines of the job's run.
func (c *StatusCmd) absenceAt(at location) localrun.Absence {
	switch {
	case at.active != nil:
		return at.active.Absence()
	case at.ended != nil: // A launcher may wait to resume it.
		return at.ended.Absence()
	case c.Creds != "": // The commands that launchers print name the keys in the run's folder.
		return (&localrun.Run{Dir: filepath.Dir(filepath.Dir(c.Creds))}).Absence()
	}
	return localrun.Absence{}
}

// onReplacement returns the status from a launcher that waits to join the job's run, and reports whether there is one.
// [locate] finds no run in that launcher's folder. As there, a cluster comes before the runs, unless the argument is a path.
func (c *StatusCmd) onReplacement() (_ watch.Status, is bool) {
	s, is := localrun.OnReplacement(c.Job)
	return s, is && (localrun.IsPath(c.Job) || !c.NamesCluster() && !hasDefaultBroker(&c.ClusterFlags))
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
