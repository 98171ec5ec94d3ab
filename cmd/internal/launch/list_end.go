package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/cli"
	"tributary/cmd/internal/follow"
	"tributary/cmd/internal/machines"
	"tributary/watch"
)

var errNoMajority = errors.New("too few brokers are left for a checkpoint; the same command on all machines resumes from the latest one")

// leave takes this machine out of the run after a signal. If the job cannot continue without it, the whole run stops.
func (m *listed) leave(own *scripts) error {
	m.peers.Enter(machines.Leaving)
	time.Sleep(m.spread()) // A scheduler signals all machines at once.
	why := m.whyStop(m.peers.View())
	if why == nil {
		m.out.say("moving this machine's work to the others, which keep training; to stop the whole job, press Ctrl-C on all of them, "+
			"or run: tributary stop %s %s", m.cmd.Job, m.cluster.flags)
		err := m.handOver(own)
		if why = m.whyStop(m.peers.View()); why == nil {
			if err == nil {
				m.out.say("the others have taken over; the same command brings this machine back")
			}
			m.remember("")
			m.sayLeaders()
			return cmp.Or(err, cli.ErrStopped)
		}
	}
	m.out.say("stopping the job at a checkpoint, because %v; a second Ctrl-C aborts", why)
	m.peers.Update(func(s *machines.State) { s.Stops = true })
	return cmp.Or(m.endTogether(own), cli.ErrStopped)
}

// whyStop returns the reason why this leaving machine has to stay for the end of the whole run, or nil.
func (m *listed) whyStop(v machines.View) error {
	if why := v.WhyStop(m.List, m.Place); why != "" {
		return errors.New(why)
	}
	return nil
}

// handOver moves the machine's shards and ranks to the others. It returns early if the whole run has to stop.
func (m *listed) handOver(own *scripts) error {
	limited, cancel := context.WithTimeout(context.Background(), follow.Silence)
	defer cancel()
	ctx, done := m.until(limited, m.whyStop)
	defer done()
	m.parts.Dismiss()
	err := m.node.Load().Leave(ctx)
	for err != nil && admin.Sleep(ctx, lookEvery) { // Leave gives up while the server changes its broker.
		err = m.node.Load().Leave(ctx)
	}
	if own.ended != nil {
		<-own.done()
	}
	return err
}

// endTogether stops the jobs at a checkpoint, and keeps this machine's broker and server up until no other needs them.
func (m *listed) endTogether(own *scripts) error {
	ctx, done := m.until(context.Background(), func(v machines.View) error {
		if !v.HasMajority(m.List) {
			return errNoMajority
		}
		return nil
	})
	defer done()
	own.halt()
	if own.ended != nil {
		m.endScripts(ctx, own.ended)
	}
	m.noteLead()
	failure := m.failure(own)
	end, err := m.stopAll(ctx)
	if b := m.cluster.broker; b != nil {
		m.awaitClients(func() bool { return b.ClientsNamed(guestName+" control") > 0 })
	}
	m.closeTogether()
	m.remember(end)
	m.sayLeaders()
	return errors.Join(failure, err)
}

// failure returns the error with which the scripts make this launcher end, or nil.
func (m *listed) failure(own *scripts) error {
	v := m.peers.View()
	failed := v.Where(func(s machines.State) bool { return s.Failed })
	switch {
	case own.err != nil && !own.replaceable:
		return own.err
	case m.sharedError(v) != nil:
		return m.sharedError(v)
	case failed == nil || v.Any(func(s machines.State) bool { return s.Succeeded || s.Stops }):
		return nil
	}
	return cmp.Or(own.err, fmt.Errorf("the script failed on %s, and no machine trains any more", m.List.Names(failed)))
}

// sharedError returns the error with which another launcher ends the whole run, or nil.
func (m *listed) sharedError(v machines.View) error {
	for place, s := range v {
		if s.Error != "" && place != m.Place {
			return fmt.Errorf("on %s: %s", m.List[place], s.Error)
		}
	}
	return nil
}

// stopAll stops the jobs, prints how each has ended, and returns how the run has.
func (m *listed) stopAll(ctx context.Context) (machines.End, error) {
	ctx, cancel := context.WithTimeout(ctx, follow.Silence)
	defer cancel()
	jobs, _ := m.jobs(ctx)                                     // stopJobs reports the error.
	if m.peers.View().First(machines.State.Stays) == m.Place { // The jobs may have ended within one turn of followJobs.
		brief, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		for _, j := range jobs {
			m.shareHistory(brief, j.rec, watch.Mark{})
		}
	}
	if err := m.stopJobs(ctx); err != nil {
		return "", cmp.Or(context.Cause(ctx), err)
	}
	if len(jobs) == 0 || slices.ContainsFunc(jobs, func(j storedJob) bool { return !j.state.Finished }) {
		return machines.Stopped, nil
	}
	return machines.Finished, nil
}

// closeTogether waits until no other launcher needs this machine.
func (m *listed) closeTogether() {
	m.peers.Enter(machines.Closing)
	line := waitingLine{out: m.out}
	m.await(context.Background(), func(v machines.View) bool {
		busy := v.Where(func(s machines.State) bool { return !s.In(machines.Absent, machines.Meeting, machines.Closing) })
		line.show(m.List.Names(busy) + " to end")
		return len(busy) == 0
	})
	time.Sleep(m.spread() / 2) // The others must learn this launcher's last state.
}

// remember writes the note for this machine's next start.
func (m *listed) remember(end machines.End) {
	m.announcer.update(m.peers)
	if err := m.folder.Write(machines.Note{Plan: m.plan, End: end, Led: m.announcer.leaders()}); err != nil {
		m.log.Warn("the machine's note is not updated", "err", err) // Only later messages depend on the change.
	}
}

func (m *listed) sayLeaders() {
	if led := m.announcer.leaders(); len(led) > 0 {
		m.out.say("the leading process, which writes the script's files, ran on %s", strings.Join(led, " and on "))
	}
}
