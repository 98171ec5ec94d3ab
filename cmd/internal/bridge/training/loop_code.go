package training

import (
	"context"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/core/snapshot"
	"tributary/job"
	"tributary/job/plan"
	"tributary/optim"
)

// loopCode holds the fields of a [Description] with which a new job follows what a torch loop does around its step.
type loopCode struct {
	// MayClip says that the loop may send bounds for the mean gradient with its pushes.
	MayClip bool `json:"may_clip"`
	// Counts, unless it is nil, makes the job count each tensor's updates. It has the counts of the initial optimizer
	// state by name. Other tensors have had all updates.
	Counts map[string]uint64 `json:"counts"`
}

// noBound is optimizer.clip.norm of a job whose servers compute the norm only for the bounds of its loop.
const noBound = 1e38

// withClipping returns a copy of spec whose optimizer takes [optim.OverrideClipNorm]. It returns spec itself if the loop
// will send no bound, or if the job cannot take one.
func (q *loopCode) withClipping(spec *job.Spec) *job.Spec {
	if !q.MayClip || spec.Optimizer.Clip.Norm > 0 || spec.RankCount() < 2 || spec.Staleness < 0 || spec.HasTables() {
		return spec
	}
	with := *spec
	with.Optimizer.Clip.Norm = noBound
	if with.Validate() != nil {
		return spec
	}
	p, err := plan.CompileAlone(job.NewRecord(&with, nil))
	if err != nil || p.Phases > 1 || derives(p.Rule.Spec()) {
		return spec
	}
	return &with
}

// takesBounds reports whether a push may bound the mean gradient under a rule.
func takesBounds(rule *optim.Spec) bool {
	return rule.CheckOverride(optim.Override{Name: optim.OverrideClipNorm}) == nil
}

// addCounts adds to a new job's initial values how many updates each tensor has missed.
func (q *loopCode) addCounts(first *admin.First, rec *job.Record) {
	var pairs []float64
	for i, t := range rec.Tensors {
		if count, ok := q.Counts[t.Name]; ok && count < rec.Spec.Optimizer.Updates {
			pairs = append(pairs, float64(i), float64(rec.Spec.Optimizer.Updates-count))
		}
	}
	if pairs != nil {
		first.Sections = append(first.Sections, snapshot.Section{Name: snapshot.Missed, F64: pairs})
	}
}

type overwrittenReply struct {
	Overwritten bool `json:"overwritten"`
}

// overwritten says whether the parameters of the latest pull are gone, so that the parent cannot compare its model with them.
func (l *loop) overwritten(ctx context.Context, _ *attach.None) (overwrittenReply, error) {
	is, err := l.steps.IsOverwritten(ctx)
	return overwrittenReply{is}, err
}
