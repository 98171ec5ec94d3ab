package launch

import (
	"cmp"
	"slices"
	"time"
)

// After a job's last step, its leading script evaluates and saves the model. This file has the rules by which launchers
// judge that last save. A job whose leader belongs to no launcher, as under torchrun, is not judged.

// saveReport is what a launcher tells the others about its part in the last save of one job (docs/internals/protocol.md).
type saveReport struct {
	Launcher string `json:"launcher"`
	Worker   string `json:"worker,omitzero"`  // the worker through which one of its scripts has last taken the lead
	Led      bool   `json:"led,omitzero"`     // That script has led the finished job.
	Done     bool   `json:"done,omitzero"`    // It has then ended by itself, or has gone on to another job.
	Running  bool   `json:"running,omitzero"` // Scripts of the launcher run.
	Offers   bool   `json:"offers,omitzero"`  // The launcher can repeat the last save.
	Repeats  bool   `json:"repeats,omitzero"` // It has begun to do so.

	silent time.Duration // since the report has arrived
}

// reportSilence is the time after which a launcher counts as lost. It exceeds a move to another broker.
const reportSilence = 15 * time.Second

func (r saveReport) isLive() bool { return r.silent < reportSilence }

// hasLeader reports whether the launcher has run the leader of a finished job. lastWorker has the job's first rank,
// and is empty unless the job is known to have finished. It identifies a leader that was lost before it knew that.
func (r saveReport) hasLeader(lastWorker string) bool {
	return r.Led || lastWorker != "" && r.Worker == lastWorker
}

// saveState says how far the last save of a job is.
type saveState int

const (
	saveSettled saveState = iota // It is done, or none is due.
	savePending                  // A script runs that saves, or after whose end the save is repeated.
	saveDue                      // A launcher has to repeat it.
	saveLost
)

// judgeSave returns the state of a last save, and with saveDue the launcher that repeats it. That is the leader's own
// launcher if possible, because its disk has the script's earlier files.
func judgeSave(reports []saveReport, lastWorker string) (_ saveState, repeater saveReport) {
	some := func(holds func(saveReport) bool) bool { return slices.ContainsFunc(reports, holds) }
	hasLeader := func(r saveReport) bool { return r.hasLeader(lastWorker) }
	offers := func(r saveReport) bool { return r.Offers && r.isLive() }
	switch {
	case !some(hasLeader) || some(func(r saveReport) bool { return r.Done }):
		return saveSettled, repeater
	case some(func(r saveReport) bool { return hasLeader(r) && r.Running && r.isLive() }):
		return savePending, repeater
	case !some(offers) || some(func(r saveReport) bool { return r.Repeats }):
		return saveLost, repeater
	}
	ready := slices.DeleteFunc(slices.Clone(reports), func(r saveReport) bool { return !offers(r) || r.Running })
	if len(ready) == 0 {
		return savePending, repeater
	}
	slices.SortFunc(ready, func(a, b saveReport) int { return cmp.Compare(a.Launcher, b.Launcher) })
	return saveDue, ready[max(0, slices.IndexFunc(ready, hasLeader))]
}
