package launch

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/training"
	"tributary/cmd/internal/launcher/machines"
	"tributary/cmd/internal/local/rundir"
	"tributary/comm/credentials"
	"tributary/comm/keys"
	"tributary/internal/base/shell"
)

// connectToPeers begins the exchange with the other launchers. It writes nothing but the keys.
func (m *listed) connectToPeers(ctx context.Context) error {
	own, err := m.awaitKeys(ctx)
	if err != nil {
		return err
	}
	m.peers.Connect(own.RouteTLS())
	if err := m.awaitLocks(ctx); err != nil {
		return err
	}
	notes, err := m.folder.Notes()
	if err != nil {
		return err
	}
	m.peers.Tell(machines.Unlocked(m.folder.Holding(notes), m.folder.Met()))
	return nil
}

// awaitLocks waits until no other process holds a lock of this place, unless that process is a connected launcher.
func (m *listed) awaitLocks(ctx context.Context) error {
	line := machines.WaitingLine{Say: m.out.say}
	for held := m.locks.Reserve(); held != ""; held = m.locks.Reserve() {
		if err := abortOf(m.peers.Status()); err != nil {
			return err
		}
		line.Show(fmt.Sprintf("the lock %s, which an earlier launcher of machine %d holds; "+
			"a file server frees the locks of a dead machine when their lease ends", held, m.Place+1))
		if !admin.Sleep(ctx, 4*retryEvery) {
			return ctx.Err()
		}
	}
	return nil
}

// meet waits until the launchers have agreed on a plan.
func (m *listed) meet(ctx context.Context) error {
	s := machines.AwaitDuty(ctx, m.peers, m.out.say)
	if err := cmp.Or(ctx.Err(), abortOf(s)); err != nil {
		return err
	}
	m.adopt(s)
	return nil
}

// meetAgain returns to the handshake, and returns the launcher's next part in the run.
func (m *listed) meetAgain() (*listed, error) {
	if why := m.peers.Status().Cause; why != nil {
		m.out.say("the run cannot continue, because %v", why)
	}
	m.out.say("the job is unfinished, so this machine waits for the others and resumes it")
	notes, err := m.folder.Notes()
	if err != nil {
		return nil, err
	}
	next := *m.cmd
	next.Fresh, next.From = false, ""
	return m.newListed(m.system, next, m.out), m.peers.MeetAgain(m.folder.Holding(notes))
}

// absolute returns a path that stays valid when a script changes its working directory, if there is one.
func absolute(path string) string {
	full, _ := filepath.Abs(path)
	return cmp.Or(full, path)
}

func (m *listed) keysFolder() string { return absolute(filepath.Join(m.cmd.Dir, keysDir)) }

func (m *listed) readKeys() (*keys.Broker, error) {
	if _, err := credentials.Read(credsPath(m.keysFolder(), keys.Operator)); err != nil {
		return nil, err
	}
	return keys.ReadBroker(filepath.Join(m.keysFolder(), keys.Brokers), time.Now())
}

// awaitKeys returns the run's keys. The first machine creates them, unless it has lost them and another has them.
func (m *listed) awaitKeys(ctx context.Context) (*keys.Broker, error) {
	own, err := m.readKeys()
	holder := 0
	if err != nil && m.Place == 0 {
		holder = m.peers.KeyHolder()
	}
	if holder < 0 {
		if err := createKeys(m.keysFolder(), m.brokerURLs()); err != nil {
			return nil, err
		}
		return m.readKeys()
	}
	for line := (machines.WaitingLine{Say: m.out.say}); err != nil; own, err = m.readKeys() {
		text := fmt.Sprintf("the keys: copy the folder %s from %s to this machine, unless they share it", m.keysFolder(), m.List[holder])
		if m.cmd.MinMachines > 0 && holder == 0 {
			text += fmt.Sprintf("; to start without %s, create the keys with: tributary keys %s --address %s", m.List[0],
				shell.Quote(m.keysFolder()), strings.Join(m.BrokerAddresses(m.peers.Status(), machines.BrokerPort), ","))
		}
		if rundir.Exists(m.keysFolder()) {
			text += fmt.Sprintf(" (%v)", err)
		}
		if line.Show(text); !admin.Sleep(ctx, 4*retryEvery) {
			return nil, ctx.Err()
		}
	}
	return own, nil
}

// adopt applies the plan that the launcher has got, and says what it means.
func (m *listed) adopt(s machines.Status) {
	c, plan := m.cmd, s.View[m.Place].Plan
	m.plan = plan
	m.late = s.Late
	c.Ranks = cmp.Or(c.Ranks, plan.Trainers*plan.Ranks)
	c.trainers = plan.Trainers
	c.place = training.Place{Prefix: fmt.Sprintf("m%0*d-", len(strconv.Itoa(plan.Size)), m.Place+1), Servers: plan.Size,
		Follows: m.Place != plan.Leader}
	c.machineRanks = plan.Ranks
	m.out.say("%s is machine %d of %d: %s, state in %s", m.Name(), m.Place+1, plan.Size, processCount(c.Nproc), c.Dir)
	if plan.Size == 2 {
		m.out.say("with two machines only %s has a broker, so it must stay; of three or more, any one may fail", s.Hosts[0])
	}
	m.sayPart(s)
	if c.Nproc > 0 && c.localRanks() != plan.Ranks && !m.wasLeftOut() {
		m.out.say("warning: -n times --bundle is %d here and %d on %s, but all machines get equally many ranks",
			c.localRanks(), plan.Ranks, s.Hosts[plan.Leader])
	}
	if c.Fresh && s.Joined || c.From != "" && m.late {
		m.out.say("the job is running, so this machine joins it; --fresh and --from apply only when all machines start")
	}
}
