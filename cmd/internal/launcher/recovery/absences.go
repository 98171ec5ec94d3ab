package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/launcher/machines"
	"tributary/internal/base/wake"
	"tributary/internal/core/watch"
)

// sayAfter is how long a job stands before the console says so. Until then it may still continue from its fallback.
const sayAfter = 15 * time.Second

// Absences tells commands, the page, the metrics and the console which machines are absent, and what a job that stands
// needs. It works without a broker, from the launchers' states and the folder.
type Absences struct {
	m      Machine
	job    string // the name in the launcher's command
	locks  *machines.Locks
	latest atomic.Pointer[localrun.Absence]

	// Only the goroutine of Run uses these fields.
	written *localrun.Absence
	said    map[string]string // by job
	metRun  bool              // The launcher has seen a sign that the run has begun.
}

// NewAbsences returns the Absences of a machine. job is the name that its launcher proposes for the scripts' job.
func NewAbsences(m Machine, job string, locks *machines.Locks) *Absences {
	a := &Absences{m: m, job: job, locks: locks, said: map[string]string{}}
	a.latest.Store(&localrun.Absence{})
	return a
}

// Latest returns the latest report.
func (a *Absences) Latest() localrun.Absence { return *a.latest.Load() }

// Run renews the report every second until ctx ends.
func (a *Absences) Run(ctx context.Context) {
	path := filepath.Join(a.m.Folder.Launcher(), localrun.AbsenceFile)
	for admin.Sleep(ctx, wake.Align(time.Second)) {
		s := a.m.status()
		own := s.View[a.m.Place]
		a.metRun = a.metRun || s.View.Any(func(m machines.State) bool { return m.Term > 0 || m.Holds.Plan.Run != 0 && !own.Fresh })
		if own.Locked || !a.metRun {
			continue
		}
		report := a.describe(s)
		if isNew := own.Term == 0 && (!own.Holds.Own || own.Fresh); isNew && a.written == nil && (len(report.Jobs) == 0 || !a.locks.Mark()) {
			continue // A new machine leaves its folder alone, unless it has to wait.
		}
		a.latest.Store(report)
		a.write(path, report)
		a.say(report)
	}
	if a.written != nil {
		_ = os.Remove(path) // It counts only while the launcher runs.
	}
}

// write stores a report that has changed, and otherwise renews its time. After a failure, the next turn tries again.
func (a *Absences) write(path string, report *localrun.Absence) {
	if reflect.DeepEqual(report, a.written) && renew(path) == nil {
		return
	}
	if text, err := json.Marshal(report); err == nil && checkpoint.WriteFile(path, text) == nil {
		a.written = report
	}
}

// renew writes the first byte of a report again. That sets the file's time by the clock of its file server.
func renew(path string) error {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteString("{")
	return errors.Join(err, file.Close())
}

func (a *Absences) say(report *localrun.Absence) {
	if report.Jobs == nil || time.Since(report.Since) < sayAfter {
		clear(a.said)
		return
	}
	for name, j := range report.Jobs {
		if line := j.Wait.Text + ". " + j.Wait.Hint; line != a.said[name] && !j.NoRecord { // Such a launcher says what it waits for.
			a.said[name] = line
			a.m.Say("job %q is stalled, and needs %s", name, line)
		}
	}
}

func (a *Absences) describe(s machines.Status) *localrun.Absence {
	v := s.View
	report := &localrun.Absence{Machines: hostsAt(s, v.In(machines.Absent))}
	if report.Machines == nil || v.Any(machines.State.Ends) || v.HasMajority() && !v.Any(lacksParts) {
		return report
	}
	report.Jobs, report.Servers = map[string]localrun.Standing{}, a.m.servers()
	for place, address := range a.m.BrokerAddresses(s, machines.BrokerPort) {
		if v[place].Listens {
			report.Brokers = append(report.Brokers, "tls://"+address)
		}
	}
	if report.Since = a.Latest().Since; report.Since.IsZero() {
		report.Since = time.Now()
	}
	hasRecord := false
	for _, name := range a.m.Folder.Jobs() {
		j, err := localrun.HistoryIn(a.m.Folder.Job(name))
		hasRecord = hasRecord || err == nil
		if err != nil || j.State.Finished {
			continue
		}
		if wait := a.waitOf(s, j); wait.Names != nil {
			report.Jobs[name] = localrun.Standing{Wait: wait, Stopped: j.State.AtStop() && !j.State.Moving, Checkpoint: j.Step(),
				Steps: j.Plan.Progress(j.Plan.Steps)}
		}
	}
	if wait := waitForBrokers(s); !hasRecord && wait.Names != nil && v[a.m.Place].In(machines.Meeting) {
		wait.Hint = hintWithoutRecord(s, a.m.Place)
		report.Jobs[a.job] = localrun.Standing{Wait: wait, NoRecord: true}
	}
	return report
}

// hintWithoutRecord says what to do for a job of which the machine at a place has no files.
func hintWithoutRecord(s machines.Status, place int) string {
	text := "Start the same command there. This machine waits to join the run, and has no files of the job"
	others := slices.DeleteFunc(s.View.Where(func(m machines.State) bool { return m.Holds.Own || m.Term > 0 }), func(p int) bool { return p == place })
	if len(others) == 0 {
		return text + "."
	}
	return text + ": tributary status on " + s.Hosts.Names(others) + " shows its step, and what replacing machines costs."
}

func hostsAt(s machines.Status, places []int) (hosts []string) {
	for _, place := range places {
		hosts = append(hosts, s.Hosts[place])
	}
	return hosts
}

// waitOf says which machines a job needs. It names none if the present machines are about to start the store.
func (a *Absences) waitOf(s machines.Status, j *localrun.History) watch.Wait {
	w := waitForBrokers(s)
	if absent := s.View.In(machines.Absent); s.View.HasMajority() {
		w = watch.Wait{Kind: watch.ForCheckpoint, Names: hostsAt(s, absent),
			Text: fmt.Sprintf("%s, which may have the missing parts of the checkpoint at step %d", s.Hosts.Names(absent), j.Step())}
	}
	w.Hint = a.costOfReplacing(s, j)
	return w
}

// waitForBrokers says which machines the store needs. It names none if the store works, or is about to start.
func waitForBrokers(s machines.Status) watch.Wait {
	v := s.View
	absent, brokers := v.In(machines.Absent), v[:v.Brokers()]
	lacking, candidates := v.Majority()-len(brokers.Where(machines.State.HasReplica)), brokers.In(machines.Absent)
	switch {
	case lacking <= 0:
		return watch.Wait{}
	case lacking > len(candidates) && v.MinMachines() < len(v):
		return watch.Wait{Kind: watch.ForBroker, Names: hostsAt(s, absent),
			Text: fmt.Sprintf("some of %s, because the brokers' store is lost, and a new one needs %d machines, with %d of the first %d",
				s.Hosts.Names(absent), v.MinMachines(), v.Majority(), len(brokers))}
	case lacking > len(candidates):
		return watch.Wait{Kind: watch.ForBroker, Names: hostsAt(s, absent),
			Text: s.Hosts.Names(absent) + ", because the brokers' store is lost, and a new one needs all machines"}
	}
	return watch.Wait{Kind: watch.ForBroker, Names: hostsAt(s, candidates),
		Text: fmt.Sprintf("%d of the brokers on %s, without which the store has no majority", lacking, s.Hosts.Names(candidates))}
}

// costOfReplacing says how far a job goes back if new machines take the places of the absent ones.
func (a *Absences) costOfReplacing(s machines.Status, j *localrun.History) string {
	v, name := s.View, j.Record.Name
	text := "Start the same command there. Replacing " + s.Hosts.Names(v.In(machines.Absent))
	if !v.Recovers() {
		text += " needs a new start of all launchers, and"
	}
	backup := latestOf(j, slices.Concat(v.LocalBackups(name), []machines.LocalBackup{a.m.describeLocalBackup(name)}))
	switch setback := v.Setback(); {
	case setback.Job == name:
		text += fmt.Sprintf(" takes the job back to step %d, which costs %d more steps, or about %v.", setback.To, setback.From-setback.To, setback.Took)
		if v.Recovers() {
			text += fmt.Sprintf(" After a wait of %v, the job goes back by itself.", setback.Wait())
		}
		return text
	case backup.Step >= j.Step() || a.m.Folder.IsShared(v):
		return text + fmt.Sprintf(" costs no saved step: the job continues at step %d.", j.Step())
	case backup.Job != "":
		return text + fmt.Sprintf(" takes the job back at most to the local backup of step %d on %s, which costs %d more steps.",
			backup.Step, backup.Host, j.Step()-backup.Step)
	}
	return text + " may lose the whole job, because no local backup is known here."
}
