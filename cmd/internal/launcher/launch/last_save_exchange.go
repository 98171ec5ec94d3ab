package launch

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/attach"
	"tributary/comm"
	"tributary/internal/base/wake"
)

const (
	reportEvery = time.Second
	mostReports = 10_000 // of other launchers, that one launcher keeps
	reportBytes = 1024   // the size of the largest report that it reads
)

// saveExchange derives a launcher's [saveReport] for each job from the events of its scripts, and exchanges these reports
// with the other launchers through the brokers. Any goroutine may use it.
type saveExchange struct {
	servers  servers
	id       string
	sender   string        // the name to which the credentials bind the launcher, or else id
	patience time.Duration // how long it may lack a broker before the others' silence counts
	hearsAll bool          // It also follows the jobs in which its scripts take no part.

	mu      sync.Mutex // guards the following fields
	running bool
	scripts []*process
	own     map[string]*ownSave // by job
	heard   map[reportKey]saveReport
}

type reportKey struct{ job, launcher string }

// exchangeSaves sets l.saves, which works until the launcher's parts end.
func (l *launcher) exchangeSaves() {
	x := &saveExchange{servers: l.cluster.servers, id: rand.Text(), patience: l.cmd.Wait, hearsAll: l.cmd.list != nil,
		own: map[string]*ownSave{}, heard: map[reportKey]saveReport{}}
	x.sender = cmp.Or(l.cmd.CredsFile().WorkerName(), x.id)
	if x.hearsAll {
		x.servers.listen(comm.LastSaveSubject("*", "*"), x.receive)
	}
	l.saves = x
	l.parts.Run("last saves", false, x.run)
}

// run repeats the own reports, and ages those of the others. Their age pauses while this machine is suspended.
func (x *saveExchange) run(ctx context.Context) error {
	var cutOff time.Duration
	for admin.Sleep(ctx, wake.Align(reportEvery)) {
		cutOff += reportEvery
		if x.servers.isConnected() {
			cutOff = 0
		}
		if cutOff == 0 || cutOff > x.patience {
			x.age()
		}
		x.change(func() {})
	}
	return nil
}

func (x *saveExchange) age() {
	x.mu.Lock()
	defer x.mu.Unlock()
	for key, r := range x.heard {
		r.silent += reportEvery
		x.heard[key] = r
	}
}

func (x *saveExchange) receive(subject string, data []byte) {
	var r saveReport
	if len(data) > reportBytes || json.Unmarshal(data, &r) != nil || r.Launcher == "" || r.Launcher == x.id {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	key := reportKey{strings.Split(subject, ".")[1], r.Launcher}
	if _, known := x.heard[key]; known || len(x.heard) < mostReports {
		x.heard[key] = r
	}
}

// change calls f with the lock, and sends the own reports.
func (x *saveExchange) change(f func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	f()
	for job, s := range x.own {
		s.isPublic = s.isPublic || s.leader != nil || s.offers && !x.running
		if s.isPublic {
			data, _ := json.Marshal(s.report(x.id, x.running)) // Strings and booleans always encode.
			x.servers.announce(comm.LastSaveSubject(job, x.sender), data)
		}
	}
}

// follow returns the own part in a job, and listens to the others from then on. The caller holds x.mu.
func (x *saveExchange) follow(job string) *ownSave {
	if x.own[job] == nil {
		x.own[job] = &ownSave{followed: time.Now()}
		if !x.hearsAll {
			x.servers.listen(comm.LastSaveSubject(job, "*"), x.receive)
		}
	}
	return x.own[job]
}

// noteEntry takes note of a new entry in the journal of a process.
func (x *saveExchange) noteEntry(p *process, e attach.Entry) {
	if comm.ValidToken(e.Job) != nil {
		return
	}
	x.change(func() {
		switch e.Event {
		case attach.Serves:
			x.follow(e.Job)
		case attach.Repeatable:
			x.follow(e.Job).offers = true
		case attach.Leads:
			x.follow(e.Job).note(p, takesLead)
			x.own[e.Job].worker = e.Leader
		case attach.Led:
			x.follow(e.Job).note(p, beginsSave)
		case attach.Ended:
			if s := x.own[e.Job]; s != nil && s.offers {
				s.isPublic = true
			}
		case attach.Joined:
			for job, s := range x.own {
				if job == e.Job {
					s.note(p, trainsOn)
				} else {
					s.note(p, joinsOther)
				}
			}
		}
	})
}

// noteExit takes note that a start of a process has ended, by itself or not.
func (x *saveExchange) noteExit(p *process, byItself bool) {
	end := isKilled
	if byItself {
		end = exits
	}
	x.change(func() {
		for _, s := range x.own {
			s.note(p, end)
		}
	})
}

// noteStart takes note that the launcher's scripts run.
func (x *saveExchange) noteStart(scripts ...*process) {
	x.change(func() { x.running, x.scripts = true, scripts })
}

// catchUp takes note of the entries that the scripts have written since their journals were last read.
func (x *saveExchange) catchUp() {
	x.mu.Lock()
	scripts := x.scripts
	x.mu.Unlock()
	for _, p := range scripts {
		p.passEntries()
	}
}

// noteEnd takes note that no script runs, and whether the launcher would start another.
func (x *saveExchange) noteEnd(mayRepeat bool) {
	x.change(func() {
		x.running = false
		for _, s := range x.own {
			s.offers = s.offers && mayRepeat
		}
	})
}

// noteRepeat takes note that a script starts in order to repeat the last save of a job.
func (x *saveExchange) noteRepeat(job string) {
	x.change(func() {
		x.running = true
		x.own[job].note(nil, beginsRepeat)
	})
}

// awaitLeader gives the report of a job's leader time to arrive. A short job may end before that report is repeated.
func (x *saveExchange) awaitLeader(ctx context.Context, job string) {
	ctx, cancel := context.WithDeadline(ctx, x.ownPart(job).followed.Add(3*reportEvery))
	defer cancel()
	hasLed := func(r saveReport) bool { return r.Led }
	for !slices.ContainsFunc(x.reports(job), hasLed) && admin.Sleep(ctx, retryEvery) {
	}
}

// jobs returns the sorted names of the jobs that have reports.
func (x *saveExchange) jobs() []string {
	x.mu.Lock()
	defer x.mu.Unlock()
	names := slices.Collect(maps.Keys(x.own))
	for key := range x.heard {
		names = with(names, key.job)
	}
	slices.Sort(names)
	return names
}

// ownPart returns a copy of the launcher's part in a job.
func (x *saveExchange) ownPart(job string) ownSave {
	x.mu.Lock()
	defer x.mu.Unlock()
	return *cmp.Or(x.own[job], &ownSave{})
}

// ownReport returns the launcher's report about a job.
func (x *saveExchange) ownReport(job string) saveReport {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.own[job] == nil {
		return saveReport{}
	}
	return x.own[job].report(x.id, x.running)
}

// hasLed reports whether a script of the launcher has led any job.
func (x *saveExchange) hasLed() bool {
	return slices.ContainsFunc(x.jobs(), func(job string) bool { return x.ownPart(job).leader != nil })
}

// reports returns the latest report of each launcher about a job.
func (x *saveExchange) reports(job string) []saveReport {
	all := []saveReport{x.ownReport(job)}
	x.mu.Lock()
	defer x.mu.Unlock()
	for key, r := range x.heard {
		if key.job == job {
			all = append(all, r)
		}
	}
	return all
}
