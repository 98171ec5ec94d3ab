package launch

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"tributary/cmd/internal/launcher/machines"
)

// This file has what a launcher does for a store that was made with --min-machines.

// wasLeftOut reports whether the run began without this machine, and so has assumed its -n.
func (m *listed) wasLeftOut() bool {
	return m.plan.BeganWithPart && slices.Contains(m.plan.Without, m.Place)
}

// sayPart says which machines the launch lacks and what that costs, or warns a late machine that has another -n.
func (m *listed) sayPart(s machines.Status) {
	c, absent := m.cmd, s.View.LeftOut()
	leader := s.View[m.plan.Leader]
	if m.wasLeftOut() && (c.localRanks() != m.plan.Ranks || leader.Processes > 0 && leader.Processes != c.Nproc) {
		m.out.say("warning: -n or --bundle differs from that of the machines that started without this one, and the job keeps "+
			"its %d ranks for each machine: use the same command on all machines", m.plan.Ranks)
	}
	if absent == nil || m.late {
		return
	}
	m.out.say("starting without %s (--min-machines); the same command there adds a machine at any time", s.Hosts.Names(absent))
	present := len(s.View.Where(func(s machines.State) bool { return s.Processes > 0 }))
	if text := costOfAbsence(c.Ranks, max(1, c.Nproc), m.plan.Trainers, present); text != "" {
		m.out.say("%s", text)
	}
}

// costOfAbsence says how much longer a step takes on the present machines than on all, and which --bundle would reduce
// that. Each machine has the given number of processes. It returns "" if a step takes no longer.
func costOfAbsence(ranks, processes, all, present int) string {
	batches := func(machines int) float64 { return float64((ranks + machines*processes - 1) / (machines * processes)) }
	factor, least := batches(present)/batches(all), float64(all)/float64(present)
	if factor <= 1 {
		return ""
	}
	text := fmt.Sprintf("until then a step takes up to %.3g times as long", factor)
	bundle := 1
	for all*bundle%present != 0 {
		bundle++
	}
	if factor > least {
		text += fmt.Sprintf("; a new job with --bundle %d takes %.3g times as long, and has %d batches in a step, so make them smaller",
			bundle, least, all*processes*bundle)
	}
	return text
}

// giveWay prepares the folder for the launcher's next attempt, and returns why unless that fails.
func (m *listed) giveWay(why *machines.GaveWayError) error {
	aside, err := m.folder.SetAside(why.Rival)
	switch {
	case err != nil:
		return fmt.Errorf("%v, and this machine's files cannot be moved out of the way: %w", why, err)
	case aside != "":
		m.out.say("%v, so this machine joins that side; its own checkpoints are now in %s, which you may delete", why, aside)
	case m.plan.Size > 0:
		m.out.say("%s has started the run too, so this machine joins that side", why.Host)
	}
	return why
}

// standIns are temporary brokers under the names of absent ones, by place. NATS creates the store only while it sees all
// brokers. Once the stand-ins have ended, the run is like one that has lost those machines with their disks.
type standIns map[int]ownBroker

// standIn runs the stand-ins that the store needs from this launcher, until the caller calls stop.
func (m *listed) standIn(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	began := time.Now()
	var following sync.WaitGroup
	following.Go(func() {
		running := standIns{}
		defer running.keep(nil)
		machines.Await(ctx, m.peers, func(s machines.Status) bool {
			wanted := m.wantedStandIns(s.View, time.Since(began))
			running.keep(wanted)
			for _, place := range wanted {
				if err := m.startStandIn(running, place); err != nil {
					m.log.Warn("a stand-in for an absent broker does not start", "err", err) // The next turn tries again.
				}
			}
			return false
		})
	})
	return func() {
		cancel()
		following.Wait()
	}
}

// wantedStandIns returns the absent brokers if this is the first machine with a running broker, and the store may not exist.
// A store of an earlier launch gets some time to answer, since a crash may have come before or after its creation. The
// real brokers must be a majority by themselves, or two parts of the list could each complete a store.
func (m *listed) wantedStandIns(v machines.View, waited time.Duration) []int {
	brokers := v[:m.plan.BrokerCount()]
	listening := brokers.Where(func(s machines.State) bool { return s.Listens && s.Plan.Store == m.plan.Store })
	isOld := v.Any(func(s machines.State) bool { return s.Holds.Plan.Store == m.plan.Store })
	if 2*len(listening) <= len(brokers) || listening[0] != m.Place || v.Any(machines.State.Stays) || isOld && waited < slowStart {
		return nil
	}
	if m.plan.Without == nil && v.LeftOut() == nil {
		return nil
	}
	return brokers.In(machines.Absent)
}

func (m *listed) startStandIn(running standIns, place int) error {
	if running[place] != nil {
		return nil
	}
	o, err := m.brokerOptions(place)
	if err != nil {
		return err
	}
	free, err := m.system.Listen(net.JoinHostPort(m.Listen, "0"))
	if err != nil {
		return err
	}
	o.Port, o.StoreDir, o.Cluster.Port = 0, "", free.Addr().(*net.TCPAddr).Port
	if err := free.Close(); err != nil {
		return err
	}
	b, err := m.system.startBroker(o)
	if err == nil {
		running[place] = b
	}
	return err
}

// keep ends the stand-ins at all other places.
func (s standIns) keep(places []int) {
	for _, place := range slices.Sorted(maps.Keys(s)) {
		if !slices.Contains(places, place) {
			_ = s[place].Close() // Its folder is temporary.
			delete(s, place)
		}
	}
}
