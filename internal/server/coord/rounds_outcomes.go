package coord

import (
	"cmp"
	"fmt"

	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
)

// outcomes returns the report of the round that d closes, with each client's outcome and the mean loss.
func (rs *roundState) outcomes(d *ledger.Decision) *watch.Round {
	r := rs.led.Round
	out := &watch.Round{Round: r.Step + 1, Voids: r.Try, Clients: make([]watch.Drawn, len(r.Clients))}
	examples := 0.0
	for rank, client := range r.Clients {
		x := &out.Clients[rank]
		*x = watch.Drawn{Client: client, Took: rs.members.Took(rank).Seconds(), Outcome: watch.TooLate}
		if r.Lags(rank) {
			x.Asked = r.Asked[rank] + 1
		}
		switch {
		case d.Member(rank).Worker != "":
			made := rs.shards.all[0].staged[stagedAt{rank, d.Step}]
			x.Outcome = watch.Counted
			if made.examples == 0 {
				x.Outcome = watch.Failed // its update reports no examples
			}
			if why := rs.failure(d, rank); rejects(why) {
				x.Outcome = why
			}
			x.Examples = int(made.examples)
			x.Loss = made.loss
			examples += made.examples
			out.Loss += float64(made.examples * made.loss)
		case rs.members.Stays(rank, d.Step+1):
			x.Outcome = watch.Expected
		}
	}
	if examples > 0 {
		out.Loss /= examples
	}
	out.SetPrivacy(rs.cfg.Privacy.Report(rs.led.Spent))
	return out
}

// failure returns why the client at rank has no update in the round that d closes, or "" if it has one or is only late.
func (rs *roundState) failure(d *ledger.Decision, rank int) string {
	made, member := rs.shards.all[0].staged[stagedAt{rank, d.Step}], d.Member(rank)
	switch {
	case rs.members.Failure(rank) != "":
		return rs.members.Failure(rank)
	case member.Worker == "" && rs.members.Lost(rank):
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
func (rs *roundState) abortOrHalt() *ledger.Decision {
	d := rs.members.Abort()
	if d == nil {
		return nil
	}
	for rank := range rs.led.Round.Clients {
		listFailure(d, rank, rs.members.Failure(rank))
	}
	return d
}

// haltForExamples halts the job because a site has more examples than the job allows, which would keep the site out of
// every round. A private job continues, because a halt would disclose a fact about the site's data without noise.
func (rs *roundState) haltForExamples(site string) {
	if rs.cfg.Privacy == nil {
		rs.requestHalt(fmt.Sprintf("site %s has more than the %.0f examples that the job allows, and its log has their number: "+
			"resume the job with --set federated.max_examples=N, and restart the sites", site, rs.cfg.MaxExamples))
	}
}

// closeOrHalt adds the failed and the rejected clients to d, which closes the open round, and returns it. If too many
// rounds in a row have had no update, or all rounds of the job, it returns a halt instead.
func (rs *roundState) closeOrHalt(d *ledger.Decision) *ledger.Decision {
	reasons := map[string]int{}
	for rank := range rs.led.Round.Clients {
		why := rs.failure(d, rank)
		reasons[cmp.Or(why, watch.TooLate)]++
		listFailure(d, rank, why)
	}
	if halt := rs.haltForFailingSite(d); halt != nil {
		return halt
	}
	study := &rs.led.Study
	allSitesFailed := rs.cfg.HasRegisteredClients() && study.TookPart == 0 && study.Failed+study.Rejected > 0
	never := d.Step+1 == rs.cfg.Steps && (uint64(study.Empty) == d.Step || allSitesFailed)
	if len(reasons) == 0 || len(d.Updated()) > 0 || study.Empty+1 < round.MaxEmpty && !never {
		return d
	}
	return &ledger.Decision{Kind: ledger.Halt, Step: d.Step, Failed: d.Failed, Rejected: d.Rejected, Reason: round.NoUpdates(d.Step+1, study.Empty+1, reasons)}
}
