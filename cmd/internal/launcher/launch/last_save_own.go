package launch

import "time"

// savePhase says how far a launcher's scripts have come with the last save of one job.
type savePhase int

const (
	follows  savePhase = iota // None of them leads.
	leads                     // One leads the running job.
	saves                     // It leads the finished job.
	saved                     // It has then ended by itself, or has gone on to another job.
	lostLead                  // It was lost while it led. The job may have finished just before.
	lostSave                  // It was lost in the save, or the script that repeats the save has not begun to lead.
)

// saveEvent is something that happens to a script.
type saveEvent int

const (
	takesLead    saveEvent = iota // of the running job
	beginsSave                    // It leads the finished job.
	beginsRepeat                  // It is started in order to repeat the save.

	// These events concern only the latest leader.
	trainsOn   // It joins the job again, which gets further steps.
	joinsOther // It joins another job.
	exits
	isKilled
)

// step returns the phase after an event.
func (p savePhase) step(e saveEvent) savePhase {
	switch {
	case e == takesLead:
		return leads
	case e == beginsSave:
		return saves
	case e == beginsRepeat, p == saves && e == isKilled:
		return lostSave
	case p == leads && e == isKilled:
		return lostLead
	case p == leads && e == exits, p == saves && e == trainsOn:
		return follows
	case p == saves:
		return saved
	}
	return p
}

// leaderRuns reports whether a running script has the lead.
func (p savePhase) leaderRuns() bool { return p == leads || p == saves }

// ownSave is a launcher's part in the last save of one job.
type ownSave struct {
	phase  savePhase
	leader *process // has last taken the lead
	worker string   // through which it leads, or led when it was lost

	offers   bool      // See [saveReport.Offers].
	repeats  bool      // See [saveReport.Repeats].
	isPublic bool      // The report matters to others. During training, only the launchers of leaders send theirs.
	followed time.Time // when the launcher began to listen to the others
}

// note takes note of an event of a process.
func (s *ownSave) note(p *process, e saveEvent) {
	switch e {
	case takesLead:
		s.leader, s.repeats = p, false
	case beginsSave:
		s.leader = p
	case beginsRepeat:
		s.repeats = true
	default:
		if p != s.leader {
			return
		}
	}
	if s.phase = s.phase.step(e); s.phase == follows || s.phase == saved {
		s.worker = ""
	}
}

// report describes the part to the other launchers. running says whether scripts of this launcher run.
func (s ownSave) report(launcher string, running bool) saveReport {
	return saveReport{Launcher: launcher, Worker: s.worker, Led: s.phase == saves || s.phase == saved || s.phase == lostSave,
		Done: s.phase == saved, Running: running, Offers: s.offers, Repeats: s.repeats}
}
