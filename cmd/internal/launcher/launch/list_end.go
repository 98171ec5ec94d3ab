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
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/launcher/machines"
	"tributary/internal/base/wake"
	"tributary/internal/core/watch"
)

var errNoMajority = errors.New("too few brokers are left for a checkpoint; the same command on all machines resumes from the latest one")

var errLacksParts = errors.New("the job still waits for parts of its checkpoint, so it has no new steps to save")

func lacksParts(s machines.State) bool { return s.LacksParts }

// leave takes this machine out of the run after a signal. If the job cannot continue without it, the whole run stops.
func (m *listed) leave(signalled context.Context, own *scripts) error {
	lostAt := time.Now().Add(m.cmd.notice())
	m.peers.Tell(machines.Leaves())
	s := machines.AwaitDuty(context.Background(), m.peers, m.out.say)
	if s.Duty == machines.HandOver {
		m.out.say("moving this machine's work to the others, which keep training; to stop the whole job, press Ctrl-C on all of them, "+
			"or run: tributary stop %s %s", m.cmd.Job, credsFlags(m.cluster.access.Creds, m.brokerURLs()))
		err := m.handOver(own, lostAt)
		if s = m.peers.Status(); s.Duty == machines.HandOver {
			if err == nil {
				m.out.say("the others have taken over; the same command brings this machine back")
			} else {
				m.departure.WarnIfUncopied(err)
			}
			m.remember()
			m.sayLeaders()
			m.warnOfUnsaved()
			return cmp.Or(err, cli.ErrStopped)
		}
	}
	if err := abortOf(s); err != nil {
		return err
	}
	if s.Cause != nil {
		m.out.say("stopping the job at a checkpoint, because %v; a second Ctrl-C aborts", s.Cause)
	}
	return m.endTogether(signalled, own)
}

// endTogether stops the jobs at a checkpoint, and keeps this machine's broker and server up until no other needs them.
// The context signalled ends when this launcher gets a signal.
func (m *listed) endTogether(signalled context.Context, own *scripts) error {
	ctx, done := machines.Until(context.Background(), m.peers, whyNoCheckpoint)
	defer done()
	defer m.departure.CopyOnNotice(signalled)()
	own.halt()
	if own.ended != nil {
		m.endScripts(ctx, own.inTime, own.ended)
	}
	m.noteLead()
	m.quarantine.Conclude(ctx, m.cluster.forRecovery())
	failure := m.failure(own)
	end, err := m.stopAll(ctx)
	if !errors.As(failure, new(unsaved)) {
		failure = errors.Join(failure, m.checkSaves(signalled))
	}
	if end == machines.Finished && failure == nil && own.err == nil && signalled.Err() == nil {
		failure = m.noteCompleted(!m.peers.View().Any(func(s machines.State) bool { return s.Failed || s.Interrupted }))
	}
	if b := m.cluster.broker; b != nil {
		m.awaitClients(func() bool { return b.ClientsNamed(guestName+" control") > 0 })
	}
	if end != "" {
		copying, done := machines.Until(signalled, m.peers, whyNoCheckpoint)
		m.backups.KeepLast(copying, m.cluster.forRecovery())
		done()
	}
	if abort := abortOf(m.peers.Status()); abort != nil {
		return abort
	}
	m.peers.Finish(end, failure != nil || err != nil && ctx.Err() == nil)
	s := m.departure.AwaitLastDuty()
	m.remember()
	if s.Duty == machines.Return {
		return errReturn
	}
	m.sayLeaders()
	if err := errors.Join(joinCauses(failure, err), s.Cause); err != nil {
		return err
	}
	if signalled.Err() != nil {
		return cli.ErrStopped
	}
	m.sayUnfinished()
	return nil
}

// checkSaves waits for the last saves on other machines, and returns an error for those that are lost. A launcher that
// got a signal keeps the signal's status, so that a scheduler starts it again.
func (m *listed) checkSaves(signalled context.Context) error {
	ctx, done := machines.Until(signalled, m.peers, abortOf)
	defer done()
	if err := m.awaitSaves(ctx, nil); signalled.Err() == nil {
		return err
	}
	m.warnOfUnsaved()
	return nil
}

// whyNoCheckpoint returns an error if it is of no use to wait for a checkpoint.
func whyNoCheckpoint(s machines.Status) error {
	switch {
	case !s.View.HasMajority():
		return errNoMajority
	case s.View.Any(lacksParts):
		return errLacksParts
	}
	return abortOf(s)
}

// sayUnfinished explains the status 0 of a launcher whose job was stopped by signals to other machines.
func (m *listed) sayUnfinished() {
	if s := m.peers.State(); s.Interrupted && s.End != machines.Finished {
		m.out.say("the job is unfinished, although this launcher ends with status 0; " +
			"to wait for the other machines and resume, start all with --until-finished")
	}
}

// failure returns the error with which the scripts make this launcher end, or nil.
func (m *listed) failure(own *scripts) error {
	v := m.peers.View()
	failed := v.Where(func(s machines.State) bool { return s.Failed })
	switch {
	case own.err != nil && !own.replaceable:
		return own.err
	case v[m.Place].Error != "":
		return errors.New(v[m.Place].Error)
	case v.SharedError(m.Place) != nil:
		return v.SharedError(m.Place)
	case failed == nil || v.Any(func(s machines.State) bool { return s.Succeeded || s.Stops || s.Interrupted }):
		return nil
	}
	return cmp.Or(own.err, fmt.Errorf("the script failed on %s, and no machine trains any more", m.hosts().Names(failed)))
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

// note returns what this machine remembers for its next start.
func (m *listed) note() machines.Note {
	note := m.peers.Status().Note(m.Machine)
	note.Led = m.announcer.leaders()
	return note
}

// remember writes the note for this machine's next start.
func (m *listed) remember() {
	m.noting.Lock()
	defer m.noting.Unlock()
	m.announcer.update(m.peers)
	if err := m.folder.Write(m.note()); err != nil {
		m.log.Warn("the machine's note is not updated", "err", err) // Only later messages depend on the change.
	}
}

func (m *listed) sayLeaders() {
	if led := m.announcer.leaders(); len(led) > 0 {
		m.out.say("the leader, which writes the script's files, ran on %s", strings.Join(led, " and on "))
	}
}

// followEndRequests passes on the requests of `tributary stop` until ctx ends.
func (m *membership) followEndRequests(ctx context.Context) {
	localrun.TakeEndRequest(m.folder.Launcher()) // It was meant for an earlier launcher.
	for admin.Sleep(ctx, wake.Align(time.Second)) {
		own := m.peers.State()
		waits := own.Interrupted || own.In(machines.Meeting)
		if q := localrun.TakeEndRequest(m.folder.Launcher()); q == localrun.EndNow || q == localrun.EndIfWaiting && waits {
			m.peers.Tell(machines.Dismissed())
		}
	}
}
