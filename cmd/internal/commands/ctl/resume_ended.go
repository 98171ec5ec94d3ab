package ctl

import (
	"fmt"
	"io"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/internal/base/shell"
)

// query describes what the command looks for. Only --from and --spent-rounds work on a run that has ended.
func (c *ResumeCmd) query() query {
	isRequest := c.From != "" || c.SpentRounds != nil
	if isRequest && (len(c.Set) > 0 || c.Shards != nil) {
		return query{job: &c.Job, instead: goBackOnly}
	}
	if isRequest && (!c.WaitIsExplicit() || localrun.IsPath(c.Job)) {
		return query{job: &c.Job}
	}
	return query{job: &c.Job, instead: startAgain}
}

func goBackOnly(run *localrun.Run) string {
	return "--from and --spent-rounds work without --set and --shards, and " + startAgain(run)
}

// request asks the next start of a run that has ended to go back, or to charge the spent rounds.
func (c *ResumeCmd) request(run *localrun.Run) error {
	if c.SpentRounds != nil {
		if err := run.RequestCharge(c.Job, *c.SpentRounds); err != nil {
			return err
		}
		fmt.Fprintf(cli.Out, "job %q is charged %d rounds in all when the command that started the run is repeated\n", c.Job, *c.SpentRounds)
	}
	if c.From == "" {
		return nil
	}
	q, err := run.RequestResume(c.Job, c.From)
	if err != nil {
		return err
	}
	fmt.Fprintf(cli.Out, "job %q resumes from %s when the command that started the run is repeated\n", c.Job, q.Target())
	return nil
}

// printChoices writes the rows of `tributary status` on going back in a run that has ended.
func printChoices(w io.Writer, run *localrun.Run, h *localrun.History) {
	if len(h.State.Cuts) == 0 {
		return
	}
	fmt.Fprintf(w, "to go back\ttributary resume %s --from %s\n", shell.Quote(run.PathOf(h.Record.Name)), run.Choices(h))
	for _, q := range run.Requests() {
		if q.Job == h.Record.Name && q.IsDue(h.Record, &h.State) {
			fmt.Fprintf(w, "requested\tthe next start goes back to %s\n", q.Target())
		}
	}
}
