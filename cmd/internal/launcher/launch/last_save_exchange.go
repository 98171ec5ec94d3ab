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
	"tributary/internal/wake"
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
	own     map[string]*ownSave // by job
	heard   map[reportKey]saveReport
}

type reportKey struct{ job, launcher string }

// ownSave is a launcher's part in the last save of one job.
type ownSave struct {
	saveReport
	leader   *process  // has last taken the lead
	leads    bool      // That start of the process still runs.
	isPublic bool      // The report matters to others. During training, only the launchers of leaders send theirs.
	followed time.Time // when the launcher began to listen to the others
}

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
		s.Running = x.running
		s.isPublic = s.isPublic || s.leader != nil || s.Offers && !s.Running
		if s.isPublic {
			data, _ := json.Marshal(s.saveReport) // Strings and booleans always encode.
			x.servers.announce(comm.LastSaveSubject(job, x.sender), data)
		}
	}
}

// follow returns the own part in a job, and listens to the others from then on. The caller holds x.mu.
func (x *saveExchange) follow(job string) *ownSave {
	if x.own[job] == nil {
		x.own[job] = &ownSave{saveReport: saveReport{Launcher: x.id}, followed: time.Now()}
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
			x.follow(e.Job).Offers = true
		case attach.Leads:
			x.follow(e.Job).beginLead(p, e.Leader)
		case attach.Led:
			x.follow(e.Job).beginSave(p)
		case attach.Ended:
			if s := x.own[e.Job]; s != nil && s.Offers {
				s.isPublic = true
			}
		case attach.Joined:
			for job, s := range x.own {
				if s.isLedBy(p) && s.Led {
					s.endLead(job != e.Job) // A job that gets further steps needs another save.
				}
			}
		}
	})
}

func (s *ownSave) isLedBy(p *process) bool { return s.leads && s.leader == p }

func (s *ownSave) beginLead(p *process, worker string) {
	s.saveReport = saveReport{Launcher: s.Launcher, Worker: worker, Offers: s.Offers}
	s.leader = p
	s.leads = true
}

func (s *ownSave) beginSave(p *process) {
	s.Led = true
	s.Done = false
	s.leader = p
	s.leads = true
}

// endLead takes note that the leader has given up the lead by itself.
func (s *ownSave) endLead(hasSaved bool) {
	s.Worker = ""
	s.Led = hasSaved
	s.Done = hasSaved
	s.leads = false
}

// noteExit takes note that a start of a process has ended, by itself or not.
func (x *saveExchange) noteExit(p *process, byItself bool) {
	x.change(func() {
		for _, s := range x.own {
			switch {
			case !s.isLedBy(p):
			case byItself:
				s.endLead(s.Led)
			default:
				s.leads = false
			}
		}
	})
}

// noteStart takes note that the launcher's scripts run.
func (x *saveExchange) noteStart() { x.change(func() { x.running = true }) }

// noteEnd takes note that no script runs, and whether the launcher would start another.
func (x *saveExchange) noteEnd(mayRepeat bool) {
	x.change(func() {
		x.running = false
		for _, s := range x.own {
			s.Offers = s.Offers && mayRepeat
		}
	})
}

// noteRepeat takes note that a script starts in order to repeat the last save of a job.
func (x *saveExchange) noteRepeat(job string) {
	x.change(func() {
		x.running = true
		x.own[job].Led = true
		x.own[job].Repeats = true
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

// reports returns the latest report of each launcher about a job.
func (x *saveExchange) reports(job string) []saveReport {
	all := []saveReport{x.ownPart(job).saveReport}
	x.mu.Lock()
	defer x.mu.Unlock()
	for key, r := range x.heard {
		if key.job == job {
			all = append(all, r)
		}
	}
	return all
}
