package recovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/launcher/machines"
	"tributary/comm"
	"tributary/internal/core/watch"
	"tributary/internal/server/cluster"
	"tributary/internal/test/bubble"
	"tributary/job"
)

// run has the real parts of this package on several machines, with real servers and folders, in virtual time. Only the
// network, the store and the exchange of the launchers' states are in memory.
type run struct {
	*testing.T
	list     machines.List
	machines []*machine
	network  *comm.Memory
	store    authority.Authority
	rec      *job.Record

	unlistedUntil time.Time // Before this time, requests for the servers' folders fail.

	mu      sync.Mutex // guards the following fields, and those of the machines that say so
	states  machines.View
	changed chan struct{}
}

// machine is a launcher and its server.
type machine struct {
	Machine
	run       *run
	backups   *LocalBackups
	monitor   *Monitor
	departure *Departure
	life      context.Context
	end       context.CancelFunc
	running   sync.WaitGroup

	node *cluster.Node // nil unless the machine is up; guarded by run.mu
	said []string      // guarded by run.mu
}

// inRun calls test with a run whose machines are all up.
func inRun(t *testing.T, size int, test func(r *run)) {
	today := time.Now()
	bubble.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(today)) // Files get their times from the real clock.
		r := &run{T: t, network: comm.NewMemory(), states: make(machines.View, size), changed: make(chan struct{})}
		for place := range size {
			r.list = append(r.list, string(rune('a'+place)))
		}
		for place := range size {
			m := &machine{run: r}
			m.Machine = Machine{Machine: machines.Machine{List: r.list, Place: place}, Peers: m, Say: m.say,
				Folder: machines.Folder{Dir: t.TempDir(), Place: place}}
			r.machines = append(r.machines, m)
		}
		defer r.killAll()
		go r.tick()
		r.newStore()
		r.startAll()
		test(r)
	})
}

func (r *run) check(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// fails checks that an error has one line, which matches a pattern.
func (r *run) fails(err error, pattern string) {
	r.Helper()
	if err == nil || strings.Contains(err.Error(), "\n") || !regexp.MustCompile(pattern).MatchString(err.Error()) {
		r.Fatalf("got the error %v, want one line with %q", err, pattern)
	}
}

func (r *run) await(what string, holds func() bool) {
	r.Helper()
	for end := time.Now().Add(time.Minute); !holds(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(end) {
			s, err := r.Status(r.Context(), r.rec)
			r.Fatalf("waited in vain for %s; the job is %s at step %d (%s), and waits for %q: %v", what, s.State, s.Step, s.Reason, s.WaitingFor, err)
		}
	}
}

// tick wakes the watchers every second, as [machines.Peers] does.
func (r *run) tick() {
	for admin.Sleep(r.Context(), time.Second) {
		r.machines[0].Update(func(*machines.State) {})
	}
}

// newStore gives the run an empty store. Its revisions begin at the time, as those of the brokers do.
func (r *run) newStore() {
	time.Sleep(time.Minute)
	r.store = authority.NewMemory(nil)
	r.check(admin.RaiseTokens(r.Context(), r.store, uint64(time.Now().UnixMilli())))
}

func (r *run) cluster() Cluster { return Cluster{Store: r.store, Servers: r} }

// startAll starts the machines that are down, except those at the given places.
func (r *run) startAll(except ...int) {
	for place, m := range r.machines {
		if m.server() == nil && !slices.Contains(except, place) {
			m.start()
		}
	}
}

func (r *run) killAll() {
	for _, m := range r.machines {
		m.kill()
	}
}

// restartAll ends all launchers, and starts them again after their leases have expired.
func (r *run) restartAll(except ...int) {
	r.killAll()
	time.Sleep(10 * time.Second)
	r.startAll(except...)
}

// start does what a launcher does until its phase is Ready.
func (m *machine) start() {
	r := m.run
	r.check(errors.Join(os.MkdirAll(m.Folder.Launcher(), 0o755), os.MkdirAll(m.Folder.Server(), 0o755)))
	m.Update(func(s *machines.State) {
		*s = machines.State{Phase: machines.Starting, Launch: machines.Launch{Plan: machines.Plan{Size: len(r.list)}},
			Process: machines.Process{Host: m.Name(), Started: time.Now().UnixNano(), Processes: 1, Recovers: true, Holds: m.Folder.Holding(nil)}}
		m.said = nil
	})
	name := machines.ServerName(m.Place)
	conn := r.network.Connect(name)
	node, err := cluster.NewNode(cluster.Options{Name: name, Dir: m.Folder.Server(), Data: conn, Control: conn, Auth: r.store})
	r.check(err)
	m.backups, m.monitor, m.departure = NewLocalBackups(m.Machine), NewMonitor(m.Machine), NewDeparture(m.Machine, node.SetDeparting)
	m.life, m.end = context.WithCancel(r.Context())
	m.running.Go(func() {
		if err := errors.Join(node.Run(m.life), conn.Close()); err != nil && m.life.Err() == nil {
			r.Errorf("%s: %v", name, err)
		}
	})
	m.running.Go(func() { m.backups.UnpackOnRequest(m.life) })
	r.await(name, func() bool { return node.Ready() == nil })
	m.Update(func(s *machines.State) { s.Phase, m.node = machines.Ready, node })
}

func (m *machine) keepBackups() {
	c := m.run.cluster()
	m.running.Go(func() { m.backups.Run(m.life, c) })
}

func (m *machine) monitorJobs() {
	c := m.run.cluster()
	m.running.Go(func() { m.monitor.Run(m.life, c, func(context.Context, *job.Record, *watch.Status) {}) })
}

func (m *machine) kill() {
	if m.end != nil {
		m.end()
	}
	m.running.Wait()
	m.Update(func(s *machines.State) { *s, m.node = machines.State{}, nil })
}

// loseDisk ends the machine, and empties its folder.
func (m *machine) loseDisk() {
	m.kill()
	m.run.check(os.RemoveAll(m.Folder.Dir))
}

func (m *machine) server() *cluster.Node {
	m.run.mu.Lock()
	defer m.run.mu.Unlock()
	return m.node
}

func (m *machine) requests() Requests {
	return Requests{Cluster: m.run.cluster(), Folder: &localrun.Run{Dir: m.Folder.Dir}, Say: m.Say}
}

// open does what the launcher that opens the jobs does before it resumes them. from is the file of --from.
func (m *machine) open(from string) error {
	ctx, cancel := context.WithTimeout(m.life, time.Minute)
	defer cancel()
	m.Update(func(s *machines.State) { s.HasBackup = from != "" })
	if err := NewRestorer(m.Machine, m.run.cluster(), &BackupFile{Path: from, Dir: m.Folder.Dir, Say: m.Say}).Restore(ctx); err != nil {
		return err
	}
	return m.requests().ApplyAll(ctx, m.Machine)
}

// meanwhile calls f in the background, and returns a function that waits for its result.
func meanwhile(f func() error) (wait func() error) {
	result := make(chan error, 1)
	go func() { result <- f() }()
	return func() error { return <-result }
}

func (m *machine) say(format string, args ...any) {
	m.run.mu.Lock()
	defer m.run.mu.Unlock()
	m.said = append(m.said, fmt.Sprintf(format, args...))
}

func (m *machine) output() string {
	m.run.mu.Lock()
	defer m.run.mu.Unlock()
	return strings.Join(m.said, "\n")
}

// says waits until the launcher has printed a line that matches a pattern.
func (m *machine) says(pattern string) {
	m.run.Helper()
	defer func() {
		if m.run.Failed() {
			m.run.Logf("%s has said: %s", m.Name(), m.output())
		}
	}()
	m.run.await(pattern, func() bool { return regexp.MustCompile(pattern).MatchString(m.output()) })
}

// Watch implements [Peers].
func (m *machine) Watch() (machines.Status, <-chan struct{}) {
	r := m.run
	r.mu.Lock()
	defer r.mu.Unlock()
	s := machines.Status{View: r.states, Hosts: r.list, Duty: machines.Work}
	if own := s.View[m.Place]; own.Phase == machines.Closing && own.Notice && !own.Copied {
		s.Duty = machines.Copy
	} else if own.Phase == machines.Closing {
		s.Duty = machines.Exit
	}
	return s, r.changed
}

// Tell implements [Peers].
func (m *machine) Tell(e machines.Event) { m.Update(e.Apply) }

func (m *machine) Update(change func(*machines.State)) {
	r := m.run
	r.mu.Lock()
	defer r.mu.Unlock()
	r.states = slices.Clone(r.states)
	change(&r.states[m.Place])
	close(r.changed)
	r.changed = make(chan struct{})
}

// Ask implements [Servers], like the next methods.
func (r *run) Ask(ctx context.Context, server, what string, req []byte, out any) error {
	if what == "orphans" && time.Now().Before(r.unlistedUntil) {
		return fmt.Errorf("%s has no subscription yet", server)
	}
	for place, m := range r.machines {
		if node := m.server(); node != nil && machines.ServerName(place) == server && ctx.Err() == nil {
			return node.Answer(what, req, out)
		}
	}
	return fmt.Errorf("%s does not answer", server)
}

func (r *run) Received() uint64 { return 0 }

func (r *run) askCoordinator(ctx context.Context, what, req string, out any) (err error) {
	for place := range r.machines {
		if err = r.Ask(ctx, machines.ServerName(place), what, []byte(strings.TrimSpace(req)), out); !admin.Unreached(err) {
			return err
		}
	}
	for place := range r.machines { // An idle job chooses a coordinator only when it is woken.
		_ = r.Ask(ctx, machines.ServerName(place), "wake", []byte(strings.Fields(req)[0]), nil)
	}
	return err
}

func (r *run) Status(ctx context.Context, rec *job.Record) (s watch.Status, err error) {
	err = r.askCoordinator(ctx, "status", rec.Name, &s)
	return s, err
}

func (r *run) Resume(ctx context.Context, rec *job.Record, from string) error {
	before, err := r.Status(ctx, rec)
	if err == nil {
		err = r.askCoordinator(ctx, "resume", rec.Name+" "+from, nil)
	}
	for s := before; err == nil && (s.Timeline <= before.Timeline || s.Ended()); err = ctx.Err() {
		time.Sleep(retryEvery)
		s, _ = r.Status(ctx, rec)
	}
	return err
}

func (r *run) Purge(ctx context.Context, servers []string, job string) (err error) {
	for _, server := range servers {
		for done := false; !done && err == nil; time.Sleep(retryEvery) {
			err = r.Ask(ctx, server, "purge", []byte(job), &done)
		}
	}
	return err
}

// files returns the paths of the job's files that match a pattern, on the machines at the given places or on all.
func (r *run) files(pattern string, places ...int) (paths []string) {
	for place, m := range r.machines {
		if places == nil || slices.Contains(places, place) {
			found, _ := filepath.Glob(filepath.Join(m.Folder.Job("fit"), pattern))
			paths = append(paths, found...)
		}
	}
	return paths
}

// unmount removes the job's files that match a pattern from all machines, and returns a function that brings them back.
func (r *run) unmount(pattern string) (mount func()) {
	r.Helper()
	synctest.Wait() // A copy that is under way would bring a file back.
	contents := map[string][]byte{}
	for _, path := range append(r.files(pattern), r.files("left-behind/"+pattern)...) {
		b, err := os.ReadFile(path)
		r.check(errors.Join(err, os.Remove(path)))
		contents[path] = b
	}
	if len(contents) == 0 {
		r.Fatalf("no machine has %s", pattern)
	}
	return func() {
		for path, b := range contents {
			r.check(os.WriteFile(path, b, 0o644))
		}
	}
}

func (r *run) truncate(path string) {
	info, err := os.Stat(path)
	r.check(err)
	r.check(os.Truncate(path, info.Size()*3/4))
}
