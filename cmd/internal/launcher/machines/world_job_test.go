package machines

import (
	"slices"
	"time"
)

// modelJob is the job in one store of a [world]. Its checkpoints have one part for each place. Servers copy parts as
// the real ones do: to two machines that have had no signal, and only while they reach a broker.
type modelJob struct {
	end   End // empty while it runs
	step  int
	saved modelCheckpoint // the latest one; the zero value needs no files
	known bool            // The store has the job.

	run     int64
	gaveWay bool
}

type modelCheckpoint struct {
	store int64
	step  int
}

type modelPart struct {
	modelCheckpoint
	shard int
}

// disk is the run's folder on one machine.
type disk struct {
	parts  []modelPart
	backup modelCheckpoint

	run, store int64           // of its decisions
	latest     modelCheckpoint // according to them
}

const (
	stepTime        = 10 * instant
	checkpointEvery = 10
	copyLimit       = 2 * time.Minute // after which a launcher with a signal gives up its copies
)

func (w *world) diskOf(l *launcher) *disk {
	name := l.host
	if w.shared {
		name = ""
	}
	if w.disks[name] == nil {
		w.disks[name] = &disk{}
	}
	return w.disks[name]
}

func (w *world) jobOf(l *launcher) *modelJob {
	if w.jobs[l.own.Plan.Store] == nil {
		w.jobs[l.own.Plan.Store] = &modelJob{run: l.own.Plan.Run}
	}
	return w.jobs[l.own.Plan.Store]
}

// job returns the job in the run's latest store.
func (w *world) job() *modelJob {
	latest, job := int64(0), &modelJob{}
	for store, j := range w.jobs {
		if store > latest && !j.gaveWay && (j.run == w.run || w.run == 0) {
			latest, job = store, j
		}
	}
	return job
}

// serversWith returns the launchers whose servers are up, and can exchange files with l's server.
func (w *world) serversWith(l *launcher) (servers []*launcher) {
	for _, x := range w.launchers {
		if x.own.Plan.Store == l.own.Plan.Store && x.own.hasPlan() && x.own.Phase != Starting && !x.own.Departs && w.healed(l, x) <= w.now {
			servers = append(servers, x)
		}
	}
	return servers
}

func (w *world) keepersWith(l *launcher) []*launcher {
	return slices.DeleteFunc(w.serversWith(l), func(x *launcher) bool { return x.signalled })
}

func (w *world) holdersAmong(servers []*launcher, p modelPart) (n int) {
	for _, x := range servers {
		if slices.Contains(w.diskOf(x).parts, p) {
			n++
		}
	}
	return n
}

func (w *world) canRead(l *launcher, c modelCheckpoint) bool {
	servers := w.serversWith(l)
	for shard := range w.list {
		if c.step > 0 && w.holdersAmong(servers, modelPart{c, shard}) == 0 {
			return false
		}
	}
	return true
}

// save records a checkpoint, whose parts are each on two machines. These may have had a signal, unless they hand their
// shards over.
func (w *world) save(l *launcher) {
	j := w.jobOf(l)
	servers := slices.DeleteFunc(w.serversWith(l), func(x *launcher) bool { return x.status.Duty == HandOver })
	j.saved = modelCheckpoint{l.own.Plan.Store, j.step}
	for _, x := range servers {
		d := w.diskOf(x)
		d.run, d.store, d.latest = j.run, l.own.Plan.Store, j.saved
		d.parts = slices.DeleteFunc(d.parts, func(p modelPart) bool { return p.step < j.step-checkpointEvery })
		if w.hasBroker(x) && !x.signalled && d.backup.step == 0 {
			d.backup = j.saved
		}
	}
	for shard := range w.list {
		for _, i := range w.draw.Perm(len(servers))[:min(2, len(servers))] {
			w.diskOf(servers[i]).parts = append(w.diskOf(servers[i]).parts, modelPart{j.saved, shard})
		}
	}
}

// uncopied returns the parts of the latest checkpoint on l's disk that too few machines without a signal have.
func (w *world) uncopied(l *launcher) (parts []modelPart) {
	keepers := w.keepersWith(l)
	for _, p := range w.diskOf(l).parts {
		if p.modelCheckpoint == w.jobOf(l).saved && w.holdersAmong(keepers, p) < min(2, len(keepers)) {
			parts = append(parts, p)
		}
	}
	return parts
}

// copyPart gives one part of l's disk a further copy, if the time for that has passed.
func (w *world) copyPart(l *launcher) {
	parts, keepers := w.uncopied(l), w.keepersWith(l)
	if parts == nil || !slices.ContainsFunc(w.serversWith(l), func(x *launcher) bool { return w.hasBroker(x) }) {
		l.copiedAt = w.now
		return
	}
	if w.now-l.copiedAt < w.copyTime {
		return
	}
	l.copiedAt = w.now
	keepers = slices.DeleteFunc(keepers, func(x *launcher) bool { return slices.Contains(w.diskOf(x).parts, parts[0]) })
	d := w.diskOf(keepers[w.draw.IntN(len(keepers))])
	d.parts = append(d.parts, parts[0])
}

// copyAllTo gives a machine all parts of the latest checkpoint, so that its side of a partition can train.
func (w *world) copyAllTo(l *launcher) {
	for shard := range w.list {
		w.diskOf(l).parts = append(w.diskOf(l).parts, modelPart{w.job().saved, shard})
	}
}

// hasCopies reports whether a launcher with a signal may stop waiting for copies.
func (w *world) hasCopies(l *launcher) bool {
	return w.uncopied(l) == nil || w.now-l.signalledAt > copyLimit
}

// isKept reports whether each part of the job's latest checkpoint is on n disks of machines without a signal, or on all
// of those. It looks only at the disks, so it does not depend on what the launchers believe.
func (w *world) isKept(n int) bool {
	saved := w.job().saved
	keepers := slices.DeleteFunc(slices.Clone(w.launchers), func(l *launcher) bool { return l.signalled })
	for shard := range w.list {
		if saved.step > 0 && w.holdersAmong(keepers, modelPart{saved, shard}) < min(n, len(keepers)) {
			return false
		}
	}
	return true
}

// advanceJobs lets the servers copy, and each store's job make a step if it can.
func (w *world) advanceJobs() {
	var training []int64
	for _, l := range w.launchers {
		if !l.own.hasPlan() || l.own.Phase == Starting || l.own.Departs || l.wakes > w.now {
			continue
		}
		w.copyPart(l)
		j := w.jobOf(l)
		if d := w.diskOf(l); j.known && w.reachesStore(l) {
			d.run, d.store, d.latest = j.run, l.own.Plan.Store, j.saved
		}
		if !l.own.Trains() || !w.reachesStore(l) || j.end != "" {
			continue
		}
		if lacks := !w.canRead(l, j.saved); lacks != l.own.LacksParts {
			l.update(func(s *State) { s.LacksParts = lacks })
		}
		if l.own.LacksParts || slices.Contains(training, l.own.Plan.Store) {
			continue
		}
		training = append(training, l.own.Plan.Store)
		if j.step++; j.step%checkpointEvery == 0 {
			w.save(l)
		}
		if !l.own.Advanced {
			l.update(func(s *State) { s.Advanced = true })
		}
	}
	w.mostStores = max(w.mostStores, len(training))
	if w.shared && len(training) > 1 {
		w.fail("the stores %v train in one folder", training)
	}
}

// stopJob stops the job with a checkpoint, unless it cannot even load the latest one.
func (w *world) stopJob(l *launcher) End {
	j := w.jobOf(l)
	if w.log("%s stops the job at step %d", l.host, j.step); j.end == "" {
		j.end = Stopped
		if w.canRead(l, j.saved) && j.step > j.saved.step {
			w.save(l)
		}
	}
	return j.end
}

// openJob resumes the job, and restores it first if necessary. It reports false if it has to wait for other machines.
func (w *world) openJob(l *launcher) bool {
	j, servers := w.jobOf(l), w.serversWith(l)
	if !j.known || !w.canRead(l, j.saved) {
		needed := len(w.list)
		if !j.known && (l.own.KnownRun == 0 || w.restorable(servers) > 0 || w.beginsAgain(servers)) {
			needed -= len(l.view.LeftOut())
		}
		if len(l.view.Where(State.Stays)) < needed || len(servers) < needed || slices.ContainsFunc(l.status.Launchers(), State.HasNotice) {
			return false
		}
		j.known = true
		j.saved = w.restore(l)
	}
	w.log("%s resumes the job at step %d", l.host, j.saved.step)
	j.step = j.saved.step
	if j.run == w.run {
		w.resumedAt = j.step
	}
	if j.end == Stopped {
		j.end = ""
	}
	return true
}

// restore returns the latest checkpoint that the machines can read, and unpacks it if it is a local backup.
func (w *world) restore(l *launcher) (latest modelCheckpoint) {
	for _, x := range w.serversWith(l) {
		d := w.diskOf(x)
		for _, p := range d.parts {
			if p.step > latest.step && w.canRead(l, p.modelCheckpoint) {
				latest = p.modelCheckpoint
			}
		}
		if d.backup.step > latest.step && !w.damagesBackups {
			for shard := range w.list {
				d.parts = append(d.parts, modelPart{d.backup, shard})
			}
		}
		if d.backup.step > latest.step {
			latest = d.backup
		}
	}
	return latest
}

// loseDisk removes a machine's folder, unless that is shared.
func (w *world) loseDisk(l *launcher) {
	if !w.shared {
		delete(w.disks, l.host)
		delete(w.met, l.host)
		w.loseReplicas(l)
		delete(w.notes, w.folder(l.cfg.Machine))
	}
}
