package machines

import (
	"reflect"
	"slices"
	"time"

	"tributary/internal/core/ledger"
)

// This file models what a launcher does with [Status.Fetches] and [Status.AwaitsFetches].

func (c modelCheckpoint) id() ledger.CheckpointID {
	return ledger.CheckpointID{Timeline: uint64(c.store), Step: uint64(c.step)}
}

func checkpointOf(id ledger.CheckpointID) modelCheckpoint {
	return modelCheckpoint{int64(id.Timeline), int(id.Step)}
}

// listFiles brings a launcher's stock up to date.
func (w *world) listFiles(l *launcher) {
	var stock Stock
	d := w.diskOf(l)
	if l.own.KnownRun != 0 && !l.own.Locked && (!l.view.GoesOn() || l.view.In(Meeting) != nil) {
		stock = Stock{Run: l.own.KnownRun, Takes: l.status.Accepted && !w.shared}
	}
	if stock.Run != 0 && stock.Run == d.run {
		files := JobFiles{SeenJob: SeenJob{Name: "fit", Step: uint64(d.latest.step)}, StepTime: stepTime / 10}
		files.Progress = ledger.Progress{RestoredAt: uint64(d.store), Step: files.Step}
		if d.latest.step > 0 {
			files.Checkpoints = []Checkpoint{{d.latest.id(), files.Step, len(w.list)}}
		}
		if d.backup.step > 0 {
			files.Backup = LocalBackup{Job: "fit", Checkpoint: d.backup.id(), Step: uint64(d.backup.step)}
		}
		for _, p := range d.parts {
			files.Parts = append(files.Parts, ledger.Part{Cut: p.id(), Shard: p.shard})
		}
		stock.Jobs = []JobFiles{files}
	}
	if !reflect.DeepEqual(stock, l.own.Stock) {
		l.update(func(s *State) { s.Stock = stock })
	}
}

// fetch does a launcher's next fetch, if the time for that has passed.
func (w *world) fetch(l *launcher) {
	all := l.status.Fetches(l.cfg.Place)
	if len(all) == 0 {
		l.fetchedAt = w.now
		return
	}
	f, d := all[0], w.diskOf(l)
	reached := func(host string) *launcher {
		return w.find(func(x *launcher) bool { return x.host == host && w.healed(l, x) <= w.now })
	}
	from, decided := reached(f.From), reached(f.RecordFrom)
	if from == nil || decided == nil || w.now-l.fetchedAt < w.copyTime {
		return
	}
	l.fetchedAt = w.now
	l.update(func(s *State) { s.Fetched++ })
	if its := w.diskOf(decided); d.run != its.run || l.own.Phase == Meeting && (its.store > d.store || its.store == d.store && its.latest.step > d.latest.step) {
		d.run, d.store, d.latest = its.run, its.store, its.latest
	}
	if note, plan := w.notes[w.folder(l.cfg.Machine)], decided.own.LatestPlan(); l.own.Phase == Meeting && (note.Term == 0 || note.Plan.Run != plan.Run) {
		w.notes[w.folder(l.cfg.Machine)] = Note{Plan: plan, End: Stopped}
		l.update(func(s *State) { s.Holds = w.holding(l.cfg.Machine) })
	}
	if f.Backup.Step > 0 {
		d.backup = w.diskOf(from).backup
	} else if f.Part.Cut.Step > 0 {
		d.parts = append(d.parts, modelPart{checkpointOf(f.Part.Cut), f.Part.Shard})
	}
}

// end ends a launcher's parts. After a signal it first serves its files.
func (w *world) end(l *launcher) {
	others := slices.Clone(l.view)
	others[l.cfg.Place] = State{}
	if !l.signalled || w.shared || others.GoesOn() || l.own.KnownRun == 0 || l.holders.replaced(l.cfg.Place, l.own) {
		w.kill(l)
		return
	}
	w.log("%s departs", l.host)
	l.depart()
	l.progressed = w.now
	w.listFiles(l)
}

func (w *world) serveFiles(l *launcher) {
	var fetched int64
	for _, s := range l.view {
		fetched += s.Fetched
	}
	if fetched != l.fetched {
		l.fetched, l.progressed = fetched, w.now
	}
	if !l.stale && !l.status.AwaitsFetches() || w.now-l.progressed > 10*time.Second {
		w.kill(l)
	}
}

// restorable returns the latest step that the disks of the launchers hold completely.
func (w *world) restorable(launchers []*launcher) (step int) {
	for _, l := range launchers {
		d := w.diskOf(l)
		if d.run != w.run {
			continue
		}
		complete := true
		for shard := range w.list {
			complete = complete && w.holdersAmong(launchers, modelPart{d.latest, shard}) > 0
		}
		if step = max(step, d.backup.step); complete {
			step = max(step, d.latest.step)
		}
	}
	return step
}

// beginsAgain reports whether the launchers have the record of the job, and know of no checkpoint.
func (w *world) beginsAgain(launchers []*launcher) bool {
	hasRecord := func(l *launcher) bool { return w.diskOf(l).run == w.run }
	return slices.ContainsFunc(launchers, hasRecord) &&
		!slices.ContainsFunc(launchers, func(l *launcher) bool { return hasRecord(l) && w.diskOf(l).latest.step > 0 })
}
