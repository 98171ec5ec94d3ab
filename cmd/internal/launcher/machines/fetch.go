package machines

import (
	"slices"

	"tributary/cmd/internal/launcher/localrun"
	"tributary/internal/core/ledger"
)

// Servers copy checkpoints only while the store works, so a machine that waits for the others would get none. Its launcher
// therefore fetches files from the other launchers. This file decides which. A launcher with a signal works out the same
// fetches for all others, and stays for those that it serves.

// MostKeepers is the number of machines that keep local backups.
const MostKeepers = 8

// IsKeeper reports whether the machine at a place comes before the first [MostKeepers] others that have had no signal.
func (v View) IsKeeper(place int) bool {
	return len(v[:place].Where(func(s State) bool { return s.isPresent() && !s.HasNotice() })) < MostKeepers
}

// GoesOn reports whether the jobs are open, and the servers look after their files.
func (v View) GoesOn() bool {
	return v.HasMajority() && v.Any(func(s State) bool { return s.Stays() && s.Job != "" }) &&
		!v.Any(func(s State) bool { return s.Ends() || s.LacksParts })
}

// Fetch is one transfer of a job's files. With neither Backup nor Part, it transfers the record and the decisions.
type Fetch struct {
	Job    SeenJob
	From   string // a host
	Backup ledger.CheckpointID
	Part   ledger.Part

	RecordFrom string // the host that has the latest decisions
}

// Launchers returns the states of the present launchers, and of those that only serve their files.
func (s Status) Launchers() []State {
	return slices.Concat(slices.DeleteFunc(slices.Clone(s.View), func(s State) bool { return !s.isPresent() }), s.Leavers)
}

// Fetches returns what the machine at a place should fetch, the most urgent first.
func (s Status) Fetches(place int) (all []Fetch) {
	taker := s.View[place]
	leavesSide := taker.HasNotice() || taker.GivesWayTo.Host != ""
	if !taker.Stock.Takes || leavesSide || !s.View.IsKeeper(place) || taker.Phase != Meeting && s.View.GoesOn() {
		return nil
	}
	fits := func(other State) bool { // The decisions of a later store must not outlast it in a folder of an earlier one.
		side := other.side()
		return !side.PartialStore || side.Store <= taker.LatestPlan().Store || taker.isNew()
	}
	for _, i := range Inventories(slices.DeleteFunc(s.Launchers(), func(s State) bool { return !fits(s) }), taker.Stock.Run) {
		if !i.Latest.Private {
			all = append(all, i.fetchesOf(taker, s.View)...)
		}
	}
	return all
}

// isNew reports whether the machine has never taken part in the run.
func (s State) isNew() bool { return !s.hasStarted() && (s.Holds.Term == 0 || s.Holds.Jobless) }

func (i Inventory) fetchesOf(taker State, v View) []Fetch {
	isTaker := func(s State) bool { return s.Host == taker.Host && s.Started == taker.Started }
	own := i.Among(isTaker)
	ownBackup, ownFiles := own.newestBackup()
	replaces := taker.Phase == Meeting && (taker.isNew() || ownBackup.Job == "")
	offered := i.Among(func(s State) bool { // Other machines only save what would be lost.
		return !isTaker(s) && (replaces || s.Departs || s.HasNotice() && taker.In(Meeting, Starting))
	})
	if len(offered.sources) == 0 {
		return nil
	}
	latest := offered.ranked(func(a, b JobFiles) int { return a.Compare(b.SeenJob) })[0]
	record := latest.recordFetch()
	kept := i.Among(func(s State) bool { return !s.HasNotice() }).Restorable()
	var backups []Fetch
	for _, holder := range offered.byBackup() { // Any one file may be damaged.
		if b := i.backupOf(holder.files); b.Checkpoint.Compare(ownBackup.Checkpoint) > 0 && (replaces || b.Step > kept) {
			backups = append(backups, Fetch{Job: record.Job, From: holder.Host, Backup: b.Checkpoint, RecordFrom: record.From})
		}
	}
	// A record without any checkpoint would keep the job from starting over, so a machine takes a whole one first.
	if len(own.sources) == 0 && (backups != nil || i.newestComplete().Step == 0) {
		return backups
	}
	var records []Fetch
	if len(own.sources) > 0 && taker.Phase == Meeting {
		if latest.files.Compare(ownFiles.files.SeenJob) > 0 {
			records = append(records, record)
		}
		for _, s := range offered.sources { // A request to go back may be on a machine with older decisions.
			if q := s.files.Request; q.Time > ownFiles.files.Request.Time && !v.HasWithdrawn(q) {
				records = append(records, s.recordFetch())
			}
		}
	}
	return slices.Concat(records, i.partsFor(own, offered.Among(State.HasNotice), record), backups)
}

func (s source) recordFetch() Fetch {
	return Fetch{Job: s.files.SeenJob, From: s.Host, RecordFrom: s.Host}
}

// HasWithdrawn reports whether q is a copy of a request that its machine no longer has, although that has kept its folder.
func (v View) HasWithdrawn(q localrun.Request) bool {
	isSame := func(other localrun.Request) bool { return other.Job == q.Job && other.Time == q.Time }
	return q.CopiedFrom != "" && v.Any(func(s State) bool {
		isListed := slices.ContainsFunc(s.Stock.Jobs, func(files JobFiles) bool { return isSame(files.Request) })
		return s.Host == q.CopiedFrom && s.Holds.Term > 0 && !isListed && !slices.ContainsFunc(s.Holds.Requests, isSame)
	})
}

// partsFor returns the fetches of the parts that would leave with their machines. They belong to the latest checkpoint,
// to the latest complete one, or to the one to which the job is asked to go back.
func (i Inventory) partsFor(own, leaving Inventory, record Fetch) (all []Fetch) {
	staying := i.Among(func(s State) bool { return !s.HasNotice() })
	backup, _ := staying.newestBackup()
	complete := i.newestComplete()
	for n, c := range slices.Backward(i.Latest.Checkpoints) {
		isRequested := slices.ContainsFunc(i.sources, func(s source) bool { return s.files.Request.Checkpoint == c.ID })
		if isLatest := n == len(i.Latest.Checkpoints)-1 || c == complete; !isRequested && (!isLatest || c.Step <= backup.Step) {
			continue
		}
		for shard := range c.Parts {
			p := ledger.Part{Cut: c.ID, Shard: shard}
			if from := leaving.holders(p); len(from) > 0 && len(own.holders(p)) == 0 && len(staying.holders(p)) < 2 {
				all = append(all, Fetch{Job: record.Job, From: from[0].Host, Part: p, RecordFrom: record.From})
			}
		}
	}
	return all
}

// AwaitsFetches reports whether a launcher that departs should stay. It also stays for the fetches from others that
// depart, because it may be their only relay.
func (s Status) AwaitsFetches() bool {
	launchers := s.Launchers()
	departs := func(host string) bool {
		return slices.ContainsFunc(launchers, func(s State) bool { return s.Departs && s.Host == host })
	}
	for place, taker := range s.View {
		if !taker.isPresent() || taker.HasNotice() || !s.View.IsKeeper(place) {
			continue
		}
		hasListed := taker.Stock.Run != 0 || taker.KnownRun == 0 && taker.hasPlan()
		if s.isEarly || !hasListed || slices.ContainsFunc(s.Fetches(place), func(f Fetch) bool { return departs(f.From) || departs(f.RecordFrom) }) {
			return true
		}
	}
	return false
}

// leavers returns [Status.Leavers].
func (x *exchange) leavers() (all []State) {
	for place := range x.view {
		var latest State
		for _, c := range x.contacts {
			if c.states != nil && c.states[place].compare(latest) > 0 {
				latest = c.states[place]
			}
		}
		isHidden := place == x.cfg.Place && latest.Started != x.own.Started && latest.HasNotice()
		if isHidden || place != x.cfg.Place && latest.Departs {
			all = append(all, latest)
		}
	}
	return all
}

// isAccepted reports whether the launcher has no reason to expect a refusal. Its place may still belong to a machine
// that has got a signal.
func (a *agreement) isAccepted() bool {
	isContested := slices.ContainsFunc(a.contacts, func(c contact) bool {
		return c.vote == denied || c.vote == deferred && !c.states[a.cfg.Place].HasNotice()
	})
	isFresh := a.own.Fresh && !a.view.Any(func(s State) bool { return s.hasStarted() && s.KnownRun != 0 })
	return a.own.hasStarted() || !a.own.Locked && !isContested && !isFresh && a.failure == nil && a.status.Duty != Exit
}
