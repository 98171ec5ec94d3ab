package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/launcher/machines"
	"tributary/internal/core/ledger"
	"tributary/internal/server/restore"
	"tributary/job/plan"
)

// Restorer restores the jobs of a run from the latest checkpoints that the listed machines can read together. One
// launcher of each launch uses it, before any script starts.
type Restorer struct {
	m        Machine
	c        Cluster
	file     *BackupFile
	began    time.Time
	isNew    bool                     // The store had no job when the launch began.
	restored map[string]*ledger.State // by job, the decisions before its restore
}

// NewRestorer returns a Restorer. It reads file only if the machine's state has [machines.State.HasBackup].
func NewRestorer(m Machine, c Cluster, file *BackupFile) *Restorer {
	return &Restorer{m: m, c: c, file: file, began: time.Now(), restored: map[string]*ledger.State{}}
}

// Restore restores the jobs that the store lacks or that have lost parts, and applies --from.
func (r *Restorer) Restore(ctx context.Context) error {
	jobs, err := r.c.jobs(ctx)
	if err != nil {
		return err
	}
	r.isNew = len(jobs) == 0
	if err := r.withdrawUnreadable(ctx, jobs); err != nil {
		return err
	}
	folders := newSurvey(r.c.Servers.Ask)
	err = r.restoreJobs(ctx, folders)
	for errors.Is(err, restore.ErrIncomplete) && r.expectsMachines() || err == nil && r.awaitsLostJob() {
		if err = r.awaitArrival(ctx); err == nil {
			err = r.restoreJobs(ctx, folders)
		}
	}
	if r.m.state().HasBackup && !errors.Is(err, ErrOtherDuty) { // The backup may replace a job that cannot be restored.
		err = r.restoreFile(ctx, folders)
	}
	if err == nil {
		err = r.checkPrivateJobs(ctx)
	}
	if err == nil {
		r.tellLostJobs()
	}
	return err
}

// lostJobs returns the jobs that a launcher has seen, and that a new store still lacks.
func (r *Restorer) lostJobs() (lost []machines.SeenJob) {
	if !r.isNew {
		return nil
	}
	for _, s := range r.m.view() {
		lost = append(lost, s.Seen...)
	}
	lost = slices.DeleteFunc(lost, func(j machines.SeenJob) bool { return r.restored[j.Name] != nil })
	slices.SortFunc(lost, func(a, b machines.SeenJob) int { return cmp.Or(cmp.Compare(a.Name, b.Name), b.Compare(a)) })
	return slices.CompactFunc(lost, func(a, b machines.SeenJob) bool { return a.Name == b.Name })
}

// awaitsLostJob reports whether the scripts would start a job over, although an absent machine may have its files.
func (r *Restorer) awaitsLostJob() bool {
	v := r.m.view()
	store := v[r.m.Place].Plan.Store
	wasDeleted := v.Any(func(s machines.State) bool { return s.Holds.Store && s.Holds.Plan.Store == store }) // The store is older than this launch.
	hasNothing := r.isNew && !wasDeleted && len(r.restored) == 0 && v[r.m.Place].KnownRun != 0
	return (hasNothing || len(r.lostJobs()) > 0) && v.Any(isAway) && !v[r.m.Place].HasBackup
}

// checkPrivateJobs returns an error if a private job that a launcher has seen is lost, because its script would start it
// over with a new budget. The launchers remember such a job until they train.
func (r *Restorer) checkPrivateJobs(ctx context.Context) error {
	for _, s := range r.m.view() {
		for _, j := range s.Seen {
			if !j.Private || r.file.Fresh {
				continue
			}
			stored, err := r.c.job(ctx, j.Name)
			if stored == nil && err == nil {
				_, err = r.c.Store.Get(ctx, admin.DeletedPrefix+j.Name)
			}
			if errors.Is(err, authority.ErrNotFound) {
				return fmt.Errorf("job %q is private and was lost, and starting it over would forget the budget that it has spent: "+
					"bring back its machines, name a backup with --from, or start once with --fresh and without --until-finished, "+
					"which deletes this command's jobs and spends a new budget", j.Name)
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *Restorer) tellLostJobs() {
	for _, j := range r.lostJobs() {
		if j.Step > 0 {
			r.tell(fmt.Sprintf("warning: job %q starts over, because its checkpoint at step %d was lost with the machines that had it", j.Name, j.Step))
		}
	}
}

// expectsMachines reports whether a restore that has found no complete checkpoint should wait for absent machines. The
// backup on which it has counted may be damaged, or its machine may have failed meanwhile.
func (r *Restorer) expectsMachines() bool {
	v := r.m.view()
	return v.Any(isAway) && v.Recovers() && !v[r.m.Place].HasBackup
}

// awaitArrival waits until other servers are up than now.
func (r *Restorer) awaitArrival(ctx context.Context) error {
	r.m.shareLack(true, machines.Setback{})
	defer r.m.shareLack(false, machines.Setback{})
	servers, line := r.m.servers(), machines.WaitingLine{Say: r.m.Say}
	s := machines.Await(ctx, r.m.Peers, func(s machines.Status) bool {
		line.Show(s.Hosts.Names(s.View.Where(isAway)) + ", because the present machines have no complete checkpoint")
		return s.Duty != machines.Work || !s.View.Any(isAway) || !slices.Equal(servers, r.m.servers())
	})
	if s.Duty != machines.Work {
		return ErrOtherDuty
	}
	return ctx.Err()
}

// withdrawUnreadable takes the jobs whose latest checkpoint has lost parts out of the store, so that they are restored.
func (r *Restorer) withdrawUnreadable(ctx context.Context, jobs []*localrun.History) (err error) {
	defer r.m.shareLack(false, machines.Setback{})
	for _, j := range jobs {
		if err == nil {
			err = r.withdrawIfUnreadable(ctx, j.Record.Name)
		}
	}
	return err
}

// withdrawIfUnreadable gives a checkpoint up when all machines are present, or when the run has waited long enough for
// the absent ones. Until then it waits, as the job would.
func (r *Restorer) withdrawIfUnreadable(ctx context.Context, name string) error {
	for line := (machines.WaitingLine{Say: r.m.Say}); ctx.Err() == nil; admin.Sleep(ctx, 4*retryEvery) {
		s := r.m.status()
		if s.Duty != machines.Work {
			return ErrOtherDuty
		}
		j, err := r.c.job(ctx, name)
		if j == nil || j.Step() == 0 {
			return err
		}
		absent, latest := s.View.Where(isAway), j.State.Newest()
		isModel := func(b machines.LocalBackup) bool { return b.Checkpoint == latest }
		switch has, err := admin.HasParts(ctx, r.c.Servers.Ask, r.m.servers(), j.Record, latest, j.Parts(latest)); {
		case has || j.State.Finished && (absent != nil || !slices.ContainsFunc(s.View.LocalBackups(name), isModel)):
			// A finished job does not keep the others from training.
			return nil
		case err != nil:
			line.Show(fmt.Sprintf("the servers to find the checkpoint of job %q: %.200q", name, err))
		case absent == nil:
			r.m.Say("the checkpoint of job %q at step %d has lost parts", name, j.Step())
			return r.withdrawAndWait(ctx, name)
		default:
			if r.givesUpAbsent(ctx, j) {
				r.tell(fmt.Sprintf("job %q waits no longer for %s, and gives up its checkpoint at step %d", name, s.Hosts.Names(absent), j.Step()))
				return r.withdrawAndWait(ctx, name)
			}
			line.Show(fmt.Sprintf("%s, which may have parts of the checkpoint at step %d: start the same command there, "+
				"or replace or drop lost machines in the list", s.Hosts.Names(absent), j.Step()))
		}
	}
	return ctx.Err()
}

// givesUpAbsent tells the launchers that a job lacks parts, and reports whether to restore it without the absent machines.
func (r *Restorer) givesUpAbsent(ctx context.Context, j *localrun.History) bool {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	setback, _ := r.m.setbackOf(ctx, r.c, j) // After an error it is zero, and the next turn asks again.
	r.m.shareLack(true, setback)
	v := r.m.view()
	return setback.Job != "" && v.MayRestoreWithoutAbsent() && v.Waited()+time.Since(r.began) >= setback.Wait()
}

// withdrawAndWait returns when no server runs the job any more. Their files stay, since the job is not deleted.
func (r *Restorer) withdrawAndWait(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, follow.Silence)
	defer cancel()
	err := withdraw(ctx, r.c.Store, name)
	for errors.Is(err, authority.ErrConflict) && admin.Sleep(ctx, retryEvery) { // The coordinator has decided something meanwhile.
		err = withdraw(ctx, r.c.Store, name)
	}
	if err != nil {
		return err
	}
	return r.c.Servers.Purge(ctx, r.m.servers(), name)
}

// restoreJobs is `tributary restore` for all jobs, and it also considers the machines' local backups.
func (r *Restorer) restoreJobs(ctx context.Context, folders *survey) error {
	all, err := r.plan(ctx, folders)
	for i := 0; i < len(all) && err == nil; i++ {
		var unpacked bool
		if unpacked, err = r.unpackLaterBackup(ctx, folders, &all[i]); unpacked {
			all, err = r.plan(ctx, folders)
		}
	}
	if err != nil {
		return err
	}
	for _, planned := range all {
		if planned.Err == nil {
			planned.Err = r.restoreJob(ctx, &planned, folders.history(planned.Job.Name))
		}
		if planned.Err != nil {
			err = errors.Join(err, fmt.Errorf("job %q does not resume on these machines: %w", planned.Job.Name, planned.Err))
		}
	}
	return err
}

func (r *Restorer) restoreJob(ctx context.Context, planned *admin.Restoration, known *ledger.State) error {
	ctx, cancel := context.WithTimeout(ctx, follow.Silence)
	defer cancel()
	if err := planned.Do(ctx, r.c.Store); err != nil {
		return err
	}
	r.restored[planned.Job.Name] = known
	if pipe, err := plan.Compile(planned.Job); err == nil && planned.Decided.SavedSteps() < known.SavedSteps() {
		reached := max(planned.Reached, pipe.Progress(known.SavedSteps()))
		r.tell(fmt.Sprintf("job %q is restored at step %d, because its later checkpoints have lost parts; about %d steps are repeated, "+
			"and the remaining parts move to the servers' folders left-behind", planned.Job.Name, planned.Step, reached-planned.Step))
	}
	return nil
}

// tell prints a line on this console now, and on the others when the jobs are open.
func (r *Restorer) tell(line string) {
	r.m.Say("%s", line)
	r.m.Peers.Tell(machines.ProgressChanged(func(p *machines.Progress) { p.Told = append(slices.Clone(p.Told), line) }))
}

// unpackLaterBackup has a machine unpack the latest local backup of the job's history, if that is later than what the
// servers have. It tries the next one if a file is damaged.
func (r *Restorer) unpackLaterBackup(ctx context.Context, folders *survey, planned *admin.Restoration) (unpacked bool, err error) {
	if planned.Err != nil && !errors.Is(planned.Err, restore.ErrIncomplete) {
		return false, nil
	}
	for _, b := range r.m.view().LocalBackups(planned.Job.Name) {
		if !folders.descendsFrom(b) || planned.Err == nil && b.Checkpoint.Compare(planned.Decided.Base) <= 0 {
			continue
		}
		if unpacked, err = r.awaitUnpacked(ctx, b); unpacked {
			folders.add(b)
		}
		if unpacked || err != nil {
			return unpacked, err
		}
		r.tell(fmt.Sprintf("warning: the local backup of job %q at step %d on %s cannot be read", b.Job, b.Step, b.Host))
		if planned.Err == nil && planned.Step == 0 { // The job must not start over only because of that.
			planned.Err = fmt.Errorf("%w after step 0", restore.ErrIncomplete)
		}
	}
	return false, nil
}

// awaitUnpacked asks the machine that has a local backup to unpack it, and reports whether it has done so.
func (r *Restorer) awaitUnpacked(ctx context.Context, b machines.LocalBackup) (bool, error) {
	r.m.Peers.Tell(machines.ProgressChanged(func(p *machines.Progress) { p.Wants = b }))
	defer r.m.Peers.Tell(machines.ProgressChanged(func(p *machines.Progress) { p.Wants = machines.LocalBackup{} }))
	done, line := b, machines.WaitingLine{Say: r.m.Say}
	done.Unpacked = true
	s := machines.Await(ctx, r.m.Peers, func(s machines.Status) bool {
		line.Show(fmt.Sprintf("%s to unpack its local backup of step %d", b.Host, b.Step))
		return s.Duty != machines.Work || b.Unpacked || !slices.Contains(s.View.LocalBackups(b.Job), b)
	})
	if s.Duty != machines.Work {
		return false, ErrOtherDuty
	}
	return slices.Contains(s.View.LocalBackups(b.Job), done), ctx.Err()
}

// plan asks the servers for the jobs that the store lacks. It asks again if a machine fails meanwhile.
func (r *Restorer) plan(ctx context.Context, folders *survey) ([]admin.Restoration, error) {
	for {
		if err := r.awaitLeavers(ctx); err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(ctx, follow.Silence)
		servers := r.m.servers()
		attempt, done := machines.Until(ctx, r.m.Peers, func(machines.Status) error {
			if !slices.Equal(servers, r.m.servers()) {
				return errors.New("the machines have changed")
			}
			return nil
		})
		all, err := r.planWith(attempt, folders, servers)
		again := attempt.Err() != nil && ctx.Err() == nil
		done()
		if cancel(); !again {
			return all, err
		}
	}
}

// awaitLeavers waits while machines with a signal pass on their files, which a new store knows nothing about.
func (r *Restorer) awaitLeavers(ctx context.Context) error {
	s := machines.Await(ctx, r.m.Peers, func(s machines.Status) bool {
		return !r.isNew || s.Duty != machines.Work || !slices.ContainsFunc(s.Launchers(), machines.State.HasNotice)
	})
	if r.isNew && s.Duty != machines.Work {
		return ErrOtherDuty
	}
	return ctx.Err()
}

// planWith asks the given servers, and repeats that after an error for as long as a failed machine can go unnoticed. A
// server that has just started may be ready before the other brokers know its subscriptions.
func (r *Restorer) planWith(ctx context.Context, folders *survey, servers []string) ([]admin.Restoration, error) {
	all, err := admin.PlanRestore(ctx, folders.ask, r.c.Store, servers)
	for end := time.Now().Add(2 * machines.Silence); err != nil && time.Now().Before(end) && admin.Sleep(ctx, 4*retryEvery); {
		all, err = admin.PlanRestore(ctx, folders.ask, r.c.Store, servers)
	}
	return all, err
}
