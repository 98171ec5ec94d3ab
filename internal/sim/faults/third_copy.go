package faults

import (
	"slices"
	"time"

	"tributary/internal/core/ledger"
)

// thirdCopy says whether a job's checkpoints get third copies, and how two of its servers lose power together.
type thirdCopy struct {
	on    bool
	step  uint64        // The power fails after the first checkpoint from this step on; 0 means never.
	delay time.Duration // from the decision to the failure
	down  time.Duration
}

// drawThirdCopy gives third copies to half of the jobs with three or more servers.
func (p *Plan) drawThirdCopy(d *dice) {
	if p.Servers+p.Moves.Joining < 3 || !d.chance(0.5) {
		return
	}
	p.third.on = true
	if !p.Operator.Alone && p.Faults.ServerCrash > 0 {
		p.third.step = 1 + p.Steps*uint64(d.pick(0, 2))/4
		p.third.delay = time.Duration(d.pick(0, 1)) * d.seconds(0, 1)
		p.third.down = d.seconds(5, 25)
	}
}

// aimPowerCut schedules the plan's power cut, if d records its checkpoint. It hits two servers with the same part.
func (w *world) aimPowerCut(d *ledger.Decision) {
	cut := w.plan.third
	planned := cut.step > 0 && w.plan.Faults.ServerCrash > 0 && w.counts.PowerCuts == 0
	if !planned || d.Kind != ledger.Checkpoint || d.Step < cut.step || d.Step == w.plan.Steps {
		return
	}
	w.counts.PowerCuts++
	part := ledger.Part{Cut: ledger.CheckpointID{Timeline: d.Timeline, Step: d.Step}}
	holders := slices.DeleteFunc(slices.Clone(w.servers), func(n *serverNode) bool { return n.disk[part] == nil })
	w.after(cut.delay, func() {
		for _, n := range holders[:min(2, len(holders))] {
			if s := n.live(); s != nil {
				w.counts.ServerCrashes++
				s.crash()
				n.comeBack(cut.down)
			}
		}
	})
}

// fallsBack reports whether timeline d may start from the fallback of the latest checkpoint. The job must
// have tried the latest one first, and some part of it must be on no undisturbed server.
func (a *audit) fallsBack(d *ledger.Decision) bool {
	w, led := a.w, &a.w.auth.led
	base := ledger.CheckpointID{Timeline: d.CutTimeline, Step: d.Step}
	if id, has := led.FallbackOfNewest(); !has || id != base || led.Base != led.Newest() {
		return false
	}
	for k := range led.Parts(led.Base, w.plan.Shards) {
		offers := func(n *serverNode) bool {
			s := n.live()
			calm := s != nil && n.starts == 1 && !s.unfitLately() && max(s.mute, s.deaf, s.paused, n.away) == 0
			return calm && n.read(ledger.Part{Cut: led.Base, Shard: k}) != nil
		}
		if !slices.ContainsFunc(w.servers, offers) {
			return true
		}
	}
	return w.counts.Partitions > 0 || a.rotten[led.Base] // The coordinator may not have heard of the part.
}
