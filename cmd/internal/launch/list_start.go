package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"tributary/cluster"
	"tributary/cluster/admin"
	"tributary/cmd/internal/export"
	"tributary/cmd/internal/follow"
	"tributary/cmd/internal/machines"
	"tributary/cmd/internal/rundir"
	"tributary/cmd/internal/serve"
	"tributary/comm/broker"
	"tributary/comm/keys"
)

var errOthersEnded = errors.New("this machine has come too late: the others are ending the run")

// start starts the machine's broker and server, and returns when scripts may start.
func (m *listed) start(ctx context.Context) error {
	starting, done := m.until(ctx, func(v machines.View) error {
		if err := m.sharedError(v); err != nil {
			return err
		}
		if v.Any(machines.State.Ends) && v[m.Place].Phase == machines.Starting {
			return errOthersEnded
		}
		return nil
	})
	defer done()
	err := m.startParts(starting)
	if err == nil {
		m.peers.Enter(machines.Ready)
		m.out.say("this machine is ready; any machine lists the jobs with: tributary jobs %s", m.cluster.flags)
		err = m.awaitJobs(starting)
	}
	if err != nil && starting.Err() != nil {
		return cmp.Or(ctx.Err(), context.Cause(starting))
	}
	return err
}

func (m *listed) brokerURLs() []string {
	urls := m.BrokerAddresses(machines.BrokerPort)
	for i := range urls {
		urls[i] = "tls://" + urls[i]
	}
	return urls
}

// startParts starts the broker, if this machine has one, and the server. It returns when both are ready.
func (m *listed) startParts(ctx context.Context) (err error) {
	r := m.cluster
	if m.Place == 0 && keys.Exists(m.keysFolder()) { // A new release may need further permissions.
		if err := createKeys(m.keysFolder(), m.brokerURLs()); err != nil {
			return err
		}
	}
	r.access.NATS = strings.Join(m.brokerURLs(), ",")
	r.access.Wait = max(m.cmd.Wait, follow.Silence) // Brokers may read a large store, and must elect a leader.
	r.useCreds(m.keysFolder(), m.brokerURLs())
	if err := rundir.WriteBrokers(m.cmd.Dir, r.access.NATS); err != nil {
		return err
	}
	m.peers.ReleasePorts()
	if err := m.startOwnBroker(); err != nil {
		return err
	}
	line := waitingLine{out: m.out}
	if !m.await(ctx, func(v machines.View) bool {
		starting := v[:m.List.Brokers()].Where(func(s machines.State) bool { return s.Phase != machines.Absent && !s.Listens })
		line.show("the brokers to start")
		return len(starting) == 0 || v.Any(machines.State.Stays)
	}) {
		return ctx.Err()
	}
	if err := r.join(ctx, r.access, "tributary run", m.log); err != nil {
		return err
	}
	o := cluster.Options{Name: machines.ServerName(m.Place), Dir: m.folder.Server(), Wait: r.access.Wait,
		Standby: m.cmd.Nproc > 0 && m.plan.TrainersStandBy()}
	at := serverAddress{m.Listen, m.Name(), m.Port + machines.ServerPort}
	if err := m.startServer(ctx, serve.Host{}, o, at, &m.node); err != nil {
		return err
	}
	for r.broker != nil && r.broker.Ready() != nil { // Only then may another broker leave.
		if line.show("this machine's broker to catch up with the others"); !admin.Sleep(ctx, 4*lookEvery) {
			return ctx.Err()
		}
	}
	return nil
}

func (m *listed) startOwnBroker() (err error) {
	if !m.HasBroker() {
		return nil
	}
	o := broker.Options{Host: m.Listen, Port: m.Port, Name: machines.BrokerName(m.Place), StoreDir: m.folder.Broker(), Logger: m.log}
	if m.List.Brokers() > 1 {
		o.Cluster = broker.Cluster{Name: fmt.Sprint("run-", m.plan.Store), Size: m.List.Brokers(), Port: m.Port + machines.RoutePort,
			Routes: m.BrokerAddresses(machines.RoutePort)}
	}
	if o.Keys, err = m.readKeys(); err != nil {
		return err
	}
	if m.cluster.broker, err = broker.Start(o); err == nil {
		m.peers.Update(func(s *machines.State) { s.Listens = true })
	}
	return err
}

// awaitJobs waits until one launcher has restored and resumed the jobs. That is the first one with the file of --from,
// or else the first of all.
func (m *listed) awaitJobs(ctx context.Context) error {
	opened := -1
	line := waitingLine{out: m.out}
	if !m.await(ctx, func(v machines.View) bool {
		opened = v.First(func(s machines.State) bool { return s.Job != "" })
		if opened >= 0 {
			m.cmd.Job = v[opened].Job
			return true
		}
		opener := v.First(func(s machines.State) bool { return s.Stays() && s.HasBackup })
		if opener < 0 {
			opener = v.First(machines.State.Stays)
		}
		starting := v.In(machines.Starting)
		if len(starting) > 0 {
			line.show("the server on " + m.List.Names(starting))
		} else {
			line.show(m.List[opener] + " to resume the job")
		}
		return v.Any(stopsRun) || len(starting) == 0 && opener == m.Place
	}) {
		return ctx.Err()
	}
	if opened < 0 && !m.peers.View().Any(stopsRun) {
		if err := m.openJobs(ctx); err != nil {
			return m.failAll(ctx, err)
		}
	}
	m.peers.Update(func(s *machines.State) { s.Job = m.cmd.Job })
	return nil
}

// failAll makes the other launchers end with the error too, unless only this one was interrupted. It returns err.
func (m *listed) failAll(ctx context.Context, err error) error {
	if ctx.Err() == nil {
		m.peers.Update(func(s *machines.State) { s.Error = err.Error() })
		m.closeTogether()
	}
	return err
}

// openJobs restores the jobs that the store lacks, applies --from, and resumes all jobs.
func (m *listed) openJobs(ctx context.Context) error {
	err := m.restoreJobs(ctx)
	if m.peers.State().HasBackup { // The backup may replace a job that cannot be restored.
		jobs, _ := m.jobs(ctx) // The next use of the store reports the error.
		m.backup.optional = len(jobs) > 0
		if err = m.readBackup(ctx, m.placeBackup); err == nil {
			err = m.restoreJobs(ctx)
		}
	}
	if err != nil {
		return err
	}
	return m.resumeJobs(ctx)
}

// servers returns the names of the servers that are up.
func (m *listed) servers() (names []string) {
	for _, place := range m.peers.View().Where(machines.State.Stays) {
		names = append(names, machines.ServerName(place))
	}
	return names
}

// restoreJobs is `tributary restore` for all jobs.
func (m *listed) restoreJobs(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, follow.Silence)
	defer cancel()
	all, err := admin.PlanRestoreFrom(ctx, admin.NATSRequester(m.cluster.link.NATS()), m.cluster.auth, m.servers())
	for _, r := range all {
		if r.Err == nil {
			r.Err = r.Do(ctx, m.cluster.auth)
		}
		if r.Err != nil {
			err = errors.Join(err, fmt.Errorf("job %q does not resume on these machines: %w", r.Job.Name, r.Err))
		}
	}
	return err
}

// placeBackup replaces the job with the backup, in this machine's server, unless the job is at the same or a later step.
func (m *listed) placeBackup(ctx context.Context, b *export.BackupReader) error {
	name := b.Record.Name
	jobs, err := m.jobs(ctx)
	if err != nil {
		return err
	}
	for _, j := range jobs {
		if j.rec.Name != name {
			continue
		}
		if needed, err := m.needsBackup(b, j.rec, j.state.Progress()); !needed {
			return err
		}
	}
	if err := m.unpackBackup(b); err != nil {
		return err
	}
	deletion, err := admin.PlanDeletion(ctx, m.cluster.auth, name, true)
	if err != nil {
		return err
	}
	var purgeErr error
	err = deletion.Do(ctx, m.cluster.auth, func() { purgeErr = admin.Purge(ctx, m.cluster.link.NATS(), m.servers(), name) })
	if err := errors.Join(err, purgeErr); err != nil {
		return err
	}
	return os.Rename(filepath.Join(m.cmd.Dir, unpackedDir), filepath.Join(m.folder.Server(), name))
}
