package coord

import (
	"cmp"
	"maps"
	"slices"

	"tributary/ledger"
	"tributary/measure"
	"tributary/round"
	"tributary/watch"
)

// failure returns why the client at rank has no update in the round that d closes, or "" if it has one or is only late.
func (c *Coordinator) failure(d *ledger.Decision, rank int) string {
	made, member := c.shards[0].staged[stagedAt{rank, d.Step}], d.Member(rank)
	switch {
	case member.Worker == "" && c.members.Lost(rank):
		return "lost"
	case member.Worker == "" || made.by != member || made.examples > 0: // A previous coordinator may have got the report.
		return ""
	}
	for _, reason := range slices.Sorted(maps.Keys(measure.DecodeMetrics(made.metrics))) {
		return reason
	}
	return watch.Failed
}

// rejects reports whether a failure is an update that the job does not take.
func rejects(failure string) bool { return failure == watch.NotFinite || failure == watch.TooLarge }

// closeOrHalt adds the failed and the rejected clients to d, which closes the open round, and returns it. If too many
// rounds in a row have had no update, or all rounds of the job, it returns a halt instead.
func (c *Coordinator) closeOrHalt(d *ledger.Decision) *ledger.Decision {
	reasons := map[string]int{}
	for rank := range c.led.Round.Clients {
		why := c.failure(d, rank)
		if reasons[cmp.Or(why, watch.TooLate)]++; rejects(why) {
			d.Rejected = append(d.Rejected, rank)
		} else if why != "" {
			d.Failed = append(d.Failed, rank)
		}
	}
	study := &c.led.Study
	never := d.Step+1 == c.cfg.Steps && (uint64(study.Empty) == d.Step || c.clients != nil && study.TookPart == 0 && study.Failed+study.Rejected > 0)
	if len(reasons) == 0 || len(d.Updated()) > 0 || study.Empty+1 < round.MaxEmpty && !never {
		return d
	}
	return &ledger.Decision{Kind: ledger.Halt, Step: d.Step, Failed: d.Failed, Rejected: d.Rejected, Reason: round.NoUpdates(d.Step+1, study.Empty+1, reasons)}
}

// participation returns the counts for the status, or nil if the job's rounds invite no clients.
func (c *Coordinator) participation() *watch.Participation {
	study := &c.led.Study
	if !c.members.Draws() || study.TookPart == 0 && c.led.Finished && study.Failed+study.Rejected == 0 { // Earlier releases did not count.
		return nil
	}
	p := &watch.Participation{TookPart: study.TookPart, Failed: study.Failed, Rejected: study.Rejected}
	if c.clients != nil {
		p.Sites = c.cfg.Clients
	}
	return p
}
