package launch

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"strings"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/frontend/serve"
	"tributary/cmd/internal/launcher/machines"
	"tributary/cmd/internal/launcher/recovery"
	"tributary/cmd/internal/local/rundir"
	"tributary/comm/broker"
	"tributary/comm/keys"
	"tributary/internal/base/runstore"
	"tributary/internal/server/cluster"
)

// start starts the machine's broker and server, and returns when scripts may start.
func (m *listed) start(ctx context.Context) error {
	starting, done := machines.Until(ctx, m.peers, abortOf)
	defer done()
	err := m.startParts(starting)
	if err == nil {
		m.peers.Tell(machines.PartsStarted())
		m.out.say("this machine is ready; any machine lists the jobs with: tributary jobs %s", m.cluster.flags)
		err = errors.Join(m.awaitJobs(starting), m.requests().WithdrawRefused(m.peers.View()))
	}
	if err != nil && starting.Err() != nil && m.peers.State().Error == "" {
		return cmp.Or(ctx.Err(), context.Cause(starting))
	}
	return err
}

func (m *listed) brokerURLs() []string {
	urls := m.BrokerAddresses(m.peers.Status(), machines.BrokerPort)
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
			m.log.Warn("the keys stay as they are", "err", err) // They have been read, and their folder may be read-only.
		}
	}
	r.access.NATS = strings.Join(m.brokerURLs(), ",")
	r.access.Wait = max(m.cmd.Wait, follow.Silence) // Brokers may read a large store, and must elect a leader.
	r.useCreds(m.keysFolder(), m.brokerURLs())
	if err := rundir.WriteBrokers(m.cmd.Dir, r.access.NATS); err != nil {
		return err
	}
	m.cmd.place.NATS = r.access.NATS
	m.cmd.place.BrokersFile = absolute(filepath.Join(m.cmd.Dir, rundir.BrokersFile))
	m.parts.Run("machines", false, m.followMachines)
	m.parts.Run("files", false, m.offerFiles)
	m.parts.Run("unpacking", false, func(ctx context.Context) error {
		m.backups.UnpackOnRequest(ctx)
		return nil
	})
	m.peers.ReleasePorts(machines.ServerPort)
	if err := m.startOwnBroker(); err != nil {
		return err
	}
	if err := m.connectToStore(ctx); err != nil {
		return err
	}
	caughtUp := make(chan struct{})
	m.parts.Run("catching up", false, func(ctx context.Context) error {
		if m.awaitReplica(ctx) {
			close(caughtUp)
		}
		return nil
	})
	if err := m.startOwnServer(ctx); err != nil {
		return err
	}
	for line := (machines.WaitingLine{Say: m.out.say}); ; line.Show("this machine's broker to catch up with the others") {
		select {
		case <-caughtUp: // Only then may another broker leave.
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Second):
		}
	}
}

// awaitReplica reports whether the machine's broker, if it has one, gets a current replica of the store before ctx ends.
func (m *listed) awaitReplica(ctx context.Context) bool {
	for b := m.cluster.broker; b != nil && b.Ready() != nil; {
		if !admin.Sleep(ctx, 2*retryEvery) {
			return false
		}
	}
	if m.peers.State().EmptyBroker {
		m.peers.Tell(machines.BrokerCaughtUp())
		m.remember()
	}
	return true
}

// slowStart is how long a part of a machine may take to start before the launcher says that it waits for that part.
const slowStart = 15 * time.Second

// sayIfSlow prints what the launcher waits for, unless the caller stops the returned timer within slowStart.
func (m *listed) sayIfSlow(what string) *time.Timer {
	return time.AfterFunc(slowStart, func() { m.out.say("waiting for %s; the log is %s", what, m.cmd.place.Log) })
}

// connectToStore connects to the brokers, and waits without a time limit until their store answers.
func (m *listed) connectToStore(ctx context.Context) error {
	defer m.sayIfSlow("the brokers, which need a majority, and all of them for a new job").Stop()
	starts := func(s machines.State) bool { return s.Phase != machines.Absent && !s.Listens }
	machines.Await(ctx, m.peers, func(s machines.Status) bool {
		return !s.View[:m.plan.BrokerCount()].Any(starts) || s.View.Any(machines.State.Stays)
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if m.cmd.MinMachines > 0 {
		defer m.standIn(ctx)()
	}
	if err := m.system.connect(ctx, m.cluster, m.log); err != nil {
		return err
	}
	m.offerSeed()
	return nil
}

// brokerOptions returns the options with which this machine runs the broker of a place.
func (m *listed) brokerOptions(place int) (o broker.Options, err error) {
	o = broker.Options{Host: m.Listen, Port: m.Port, Name: machines.BrokerName(place), StoreDir: m.folder.Broker(), Logger: m.log}
	if brokers := m.plan.BrokerCount(); brokers > 1 {
		o.Cluster = broker.Cluster{Name: runstore.ClusterName(m.plan.Store, brokers), Size: brokers, Port: m.Port + machines.RoutePort,
			Routes: m.BrokerAddresses(m.peers.Status(), machines.RoutePort), FixedNames: true}
	}
	o.Keys, err = m.readKeys()
	return o, err
}

func (m *listed) startOwnBroker() error {
	if m.Place >= m.plan.BrokerCount() {
		return nil
	}
	m.peers.ReleasePorts(machines.BrokerPort, machines.RoutePort)
	defer m.sayIfSlow("this machine's broker to start").Stop()
	o, err := m.brokerOptions(m.Place)
	if err != nil {
		return err
	}
	if m.cluster.broker, err = m.system.startBroker(o); err == nil {
		m.peers.Tell(machines.BrokerStarted())
	}
	return err
}

func (m *listed) startOwnServer(ctx context.Context) error {
	defer m.sayIfSlow("this machine's server to start").Stop()
	o := cluster.Options{Name: machines.ServerName(m.Place), Dir: m.folder.Server(), Wait: m.cluster.access.Wait,
		Standby: m.cmd.Nproc > 0 && m.plan.TrainersStandBy()}
	at := serverAddress{m.Listen, m.Name(), m.Port + machines.ServerPort}
	return m.startServer(ctx, serve.Host{}, o, at, &m.node)
}

// awaitJobs waits until one launcher, which may be this one, has restored and resumed the jobs. It also waits for a store
// that has lost its majority meanwhile.
func (m *listed) awaitJobs(ctx context.Context) error {
	line := machines.WaitingLine{Say: m.out.say}
	err := m.tryJobs(ctx)
	for errors.Is(err, authority.ErrUnavailable) && admin.Sleep(ctx, 2*retryEvery) {
		if m.peers.Status().Duty != machines.Work {
			return nil
		}
		line.Show("the brokers, which need a majority")
		err = m.tryJobs(ctx)
	}
	return err
}

// tryJobs is one attempt of [listed.awaitJobs].
func (m *listed) tryJobs(ctx context.Context) error {
	jobs, err := m.jobs(ctx)
	if err != nil {
		return err
	}
	line := machines.WaitingLine{Say: m.out.say}
	for s, changed := m.peers.Watch(); s.Duty == machines.Work; s, changed = m.peers.Watch() {
		v := s.View
		if opened := v.First(func(s machines.State) bool { return s.Job != "" }); opened >= 0 {
			m.cmd.Job = v[opened].Job
			m.repeat(v[opened].Told)
			break
		}
		opener, awaited := v.Opener(len(jobs) == 0)
		if awaited != nil {
			line.Show("the server on " + s.Hosts.Names(awaited))
		} else if opener != m.Place {
			line.Show(s.Hosts[opener] + " to resume the job")
		} else {
			err = m.openJobs(ctx)
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	switch {
	case errors.Is(err, recovery.ErrOtherDuty), err == nil && m.peers.Status().Duty != machines.Work:
		return nil
	case errors.Is(err, authority.ErrUnavailable):
		return err
	case err != nil:
		return m.failAll(ctx, err)
	}
	m.peers.Tell(machines.JobsOpened(m.cmd.Job))
	if err := m.requests().WithdrawRefused(m.peers.View()); err != nil {
		return err
	}
	return m.requests().Settle(ctx)
}

// openJobs restores the jobs that need it, applies --from and the requests to go back, and resumes all jobs.
func (m *listed) openJobs(ctx context.Context) error {
	m.peers.Tell(machines.OpensJobs())
	file := m.backupFile()
	if err := recovery.NewRestorer(m.machine(), m.cluster.forRecovery(), file).Restore(ctx); err != nil {
		return err
	}
	m.cmd.adoptJobOf(file)
	if err := m.requests().ApplyAll(ctx, m.machine()); err != nil {
		return err
	}
	return m.resumeJobs(ctx)
}

// repeat prints the lines of the launcher that has opened the jobs, unless that was before this machine came.
func (m *listed) repeat(lines []string) {
	if m.late {
		return
	}
	for _, line := range lines {
		m.out.say("%s", line)
	}
}

// failAll makes the other launchers end with the error too, unless only this one was interrupted. It returns err.
func (m *listed) failAll(ctx context.Context, err error) error {
	if ctx.Err() == nil {
		m.peers.Tell(machines.StartFailed(err))
		m.peers.Finish("", true)
		machines.AwaitDuty(context.Background(), m.peers, m.out.say)
	}
	return err
}
