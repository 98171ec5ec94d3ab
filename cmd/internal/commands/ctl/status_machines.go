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

// printStanding prints the status of a job that stands, and that the store cannot describe.
func (c *StatusCmd) printStanding(out io.Writer, s watch.Status) error {
	if c.JSON {
		return json.NewEncoder(out).Encode(statusJSON(s))
	}
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	fmt.Fprintf(w, "job\t%s: %s, step %d of %d\n", s.Job, standing, s.Step, s.Steps)
	c.verdict(w, &s, nil)
	printRecovery(w, &s, wordsOf(nil))
	return w.Flush()
}

// standing replaces the state of a job that stands, except in JSON.
const standing = "standing still"

func stateInWords(s *watch.Status) string {
	if s.Stands() || len(s.NeededMachines) > 0 {
		return standing
	}
	return s.State
}
