package coord

import (
	"cmp"
	"fmt"

	"tributary/ledger"
	"tributary/round"
	"tributary/watch"
)

// failure returns why the client at rank has no update in the round that d closes, or "" if it has one or is only late.
func (c *Coordinator) failure(d *ledger.Decision, rank int) string {
	made, member := c.shards.all[0].staged[stagedAt{rank, d.Step}], d.Member(rank)
	switch {
	case c.members.Failure(rank) != "":
		return c.members.Failure(rank)
	case member.Worker == "" && c.members.Lost(rank):
		return "lost"
	case member.Worker == "" || made.by != member: // A previous coordinator may have got the report.
		return ""
	}
	return made.failure()
}

// rejects reports whether a failure is an update that the job does not take.
func rejects(failure string) bool { return failure == watch.NotFinite || failure == watch.TooLarge }

// listFailure adds rank to the rejected or the failed ranks of d, unless failure is "".
func listFailure(d *ledger.Decision, rank int, failure string) {
	if rejects(failure) {
		d.Rejected = append(d.Rejected, rank)
	} else if failure != "" {
		d.Failed = append(d.Failed, rank)
	}
}

// abortOrHalt returns the decision that ends a round which has missed its quorum, or nil if the job has no rounds.
func (c *Coordinator) abortOrHalt() *ledger.Decision {
	d := c.members.Abort()
	if d == nil {
		return nil
	}
	for rank := range c.led.Round.Clients {
		listFailure(d, rank, c.members.Failure(rank))
	}
	return d
}

// haltForExamples halts the job because a site has more examples than the job allows, which would keep the site out of
// every round. A private job goes on, because a halt would disclose a fact about the site's data without noise.
func (c *Coordinator) haltForExamples(site string) {
	if c.cfg.Privacy == nil {
		c.requestHalt(fmt.Sprintf("site %s has more than the %.0f examples that the job allows, and its log has their number: "+
			"resume the job with --set federated.max_examples=N, and restart the sites", site, c.cfg.MaxExamples))
	}
}

// closeOrHalt adds the failed and the rejected clients to d, which closes the open round, and returns it. If too many
// rounds in a row have had no update, or all rounds of the job, it returns a halt instead.
func (c *Coordinator) closeOrHalt(d *ledger.Decision) *ledger.Decision {
	reasons := map[string]int{}
	for rank := range c.led.Round.Clients {
		why := c.failure(d, rank)
		reasons[cmp.Or(why, watch.TooLate)]++
		listFailure(d, rank, why)
	}
	study := &c.led.Study
	allSitesFailed := c.cfg.HasRegisteredClients() && study.TookPart == 0 && study.Failed+study.Rejected > 0
	never := d.Step+1 == c.cfg.Steps && (uint64(study.Empty) == d.Step || allSitesFailed)
	if len(reasons) == 0 || len(d.Updated()) > 0 || study.Empty+1 < round.MaxEmpty && !never {
		return d
	}
	return &ledger.Decision{Kind: ledger.Halt, Step: d.Step, Failed: d.Failed, Rejected: d.Rejected, Reason: round.NoUpdates(d.Step+1, study.Empty+1, reasons)}
}

// participation returns the counts for the status, or nil if the job's rounds invite no clients.
func (c *Coordinator) participation() *watch.Participation {
	study := &c.led.Study
	uncounted := c.led.Finished && study.TookPart == 0 && study.Failed+study.Rejected == 0 // by an earlier release
	if !c.members.Draws() || uncounted {
		return nil
	}
	p := &watch.Participation{TookPart: study.TookPart, Failed: study.Failed, Rejected: study.Rejected}
	if c.clients != nil {
		p.Sites = c.cfg.Clients
	}
	return p
}
