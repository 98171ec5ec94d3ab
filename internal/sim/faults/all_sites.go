package faults

import (
	"slices"
	"strings"

	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
)

// drawAllSites makes some of the studies need all their sites (federated.all_sites).
func (p *Plan) drawAllSites(d *dice) {
	if p.MinAvailable == 0 || p.Waits.Impatient() || p.isPrivate() || p.Secure || !d.chance(0.5) {
		return
	}
	sites := p.Workers + p.Late
	p.AllSites, p.Clients, p.Ranks, p.Invite = true, sites, sites, 1
	if p.Study.Broken = sites > 1 && d.chance(0.5); p.Study.Broken {
		p.Steps = max(p.Steps, round.MaxSiteFailures+2)
	}
}

// isBroken reports whether a client fails in every round of a timeline.
func (p *Plan) isBroken(timeline uint64, client int) bool {
	return p.Study.Broken && timeline == 1 && client == 0
}

// siteKeptFailing reports whether the job has halted because of a site that it needs.
func (w *world) siteKeptFailing() bool {
	return w.plan.AllSites && w.auth.led.Halted && blamesSite(w.auth.led.Reason)
}

func blamesSite(reason string) bool { return strings.Contains(reason, "has failed in") }

// auditAllSites checks decision d, given the state led before it. The first round invites all sites, and the job halts
// exactly when a site fails too often in a row.
func (a *audit) auditAllSites(led *ledger.State, d *ledger.Decision) {
	w, s := a.w, &a.w.study
	if !w.plan.AllSites {
		return
	}
	switch {
	case d.Kind == ledger.Begin:
		s.failing = map[int]int{}
	case d.Kind == ledger.Register && d.Removal != nil:
		delete(s.failing, d.Removal.Number)
	case d.Kind == ledger.Open && w.counts.Rounds == 0 && len(d.Round.Clients) < w.plan.Clients:
		w.fail("the first round opens with %d of %d sites", len(d.Round.Clients), w.plan.Clients)
	case d.Kind == ledger.Close || d.Kind == ledger.Halt && blamesSite(d.Reason):
		most := 0
		for _, rank := range slices.Concat(d.Failed, d.Rejected) {
			if client := led.Round.Client(rank); led.ClientName(client) != "" {
				s.failing[client]++
				most = max(most, s.failing[client])
			}
		}
		for _, rank := range d.Updated() {
			delete(s.failing, led.Round.Client(rank))
		}
		halts := d.Kind == ledger.Halt
		if halts != (most >= round.MaxSiteFailures) {
			w.fail("round %d ends with %s after a site has failed in %d rounds in a row", d.Step+1, d.Kind, most)
		}
		if halts {
			w.counts.SiteHalts++
		}
	}
}
