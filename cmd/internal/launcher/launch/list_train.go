package launch

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"tributary/cmd/internal/launcher/machines"
)

// scripts are the copies of the script on one listed machine.
type scripts struct {
	ended  context.Context // nil unless they run; see [launcher.startScripts]
	halt   func()          // ends their restarts
	inTime context.Context // see [Cmd.scriptsTime]
	err    error           // why they have failed
	// replaceable is true if they failed during training, so that other machines could do their work.
	replaceable bool
	retries     retries
}

// done returns a channel that is closed when the running scripts have ended, or nil if none run.
func (s *scripts) done() <-chan struct{} {
	if s.ended == nil {
		return nil
	}
	return s.ended.Done()
}

// train runs the scripts, and keeps the machine in the run until all scripts have ended everywhere or ctx ends.
func (m *listed) train(ctx context.Context, command []string) error {
	restarts, halt := context.WithCancel(ctx)
	defer halt()
	inTime, cancel := m.cmd.scriptsTime(ctx)
	defer cancel()
	own := &scripts{halt: halt, inTime: inTime}
	m.exchangeSaves()
	m.seed.Store(uint32(cmp.Or(m.storedSeed(ctx), seedOf(m.plan.Run, m.cmd.Job))))
	if !m.late {
		m.findCompleted(ctx)
	}
	// A script that comes too late would overwrite the results. It waits, because the others may begin another job.
	tooLate := m.late && m.trainingIsOver(ctx)
	if tooLate {
		m.out.say("%v", machines.ErrTooLate)
	}
	pending := m.cmd.Nproc > 0 && !m.quarantine.Excluded()
	if tooLate || !pending {
		m.peers.Tell(machines.OnlyServes())
	}
	for ctx.Err() == nil {
		m.noteLead()
		s, changed := m.peers.Watch()
		if err := abortOf(s); err != nil {
			return err
		}
		if s.Duty == machines.Stop {
			return m.endTogether(ctx, own)
		}
		if !s.View.Any(machines.State.Trains) {
			m.noteLostSave()
		}
		if m.quarantine.Advance(ctx, m.cluster.forRecovery()) {
			m.continueAfterHalt(restarts, own, command)
		}
		if pending && (!tooLate || m.hasWork(ctx)) {
			pending = false
			m.peers.Tell(machines.ScriptsStarted())
			m.sayJob(ctx)
			own.ended = m.startScripts(restarts, command)
		}
		if own.retries.isDue(time.Now(), func() (uint64, error) { return m.stepsMade(ctx) }) {
			m.startAgain(restarts, own, command)
		}
		select {
		case x := <-m.parts.Failed:
			return x.Err
		case <-own.done():
			if ctx.Err() == nil {
				m.noteEnd(ctx, own)
			}
		case <-changed:
		case <-ctx.Done():
		case <-time.After(4 * retryEvery): // A script may have begun to lead.
		}
	}
	return m.leave(ctx, own)
}

// noteLostSave ends the wait for scripts if the last machine that had any was lost in its last save.
func (m *listed) noteLostSave() {
	for _, job := range m.saves.jobs() {
		if state, _ := judgeSave(m.saves.reports(job), ""); state == saveLost && !m.peers.State().Failed {
			m.peers.Tell(machines.SaveLost())
		}
	}
}

// startAgain starts the scripts of a machine on which all have failed.
func (m *listed) startAgain(ctx context.Context, own *scripts, command []string) {
	m.out.say("the other machines have advanced the job, so this one starts its scripts again")
	m.connected.Store(false)
	m.peers.Tell(machines.ScriptsStarted())
	own.err = nil
	own.ended = m.startScripts(ctx, command)
}

// continueAfterHalt starts the scripts of a job that was resumed without one machine, unless this is that machine.
func (m *listed) continueAfterHalt(ctx context.Context, own *scripts, command []string) {
	*own = scripts{halt: own.halt, inTime: own.inTime}
	if !m.quarantine.Excluded() {
		own.ended = m.startScripts(ctx, command)
	}
}

// failedAsBefore reports whether scripts that were started again have failed without even connecting.
func (m *listed) failedAsBefore(own *scripts) bool {
	return !own.retries.started.IsZero() && !m.connected.Load()
}

// cutOffLimit returns how long a machine without scripts waits for a run that stands, or 0 for ever. On other
// machines the [watcher] sees to that.
func (c *Cmd) cutOffLimit() time.Duration {
	if c.StepTimeout != nil {
		return *c.StepTimeout
	}
	return 30 * time.Minute
}

// hasWork reports whether a job is known to need workers.
func (m *listed) hasWork(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	jobs, _ := m.jobs(ctx)
	return slices.ContainsFunc(jobs, func(j storedJob) bool { return !j.state.Finished && !j.state.Halted })
}

// sayJob says how many ranks a new job gets, or that an existing job keeps a number that does not fit the list.
func (m *listed) sayJob(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	jobs, err := m.jobs(ctx)
	if err == nil && len(jobs) == 0 {
		m.sayRanks()
	}
	for _, j := range jobs {
		ranks := j.rec.Spec.RankCount()
		each := max(1, j.rec.Spec.Bundle)
		if !j.rec.Spec.HasBundles() {
			each = m.cmd.Nproc
		}
		switch needed := (ranks + each - 1) / each; {
		case j.state.Finished || j.rec.Spec.HasFragments():
		case needed < m.plan.Trainers:
			m.out.say("job %q keeps its %d ranks, which occupy %d of the %d machines; the others are spares", j.rec.Name, ranks, needed, m.plan.Trainers)
		case needed > m.plan.Trainers:
			m.out.say("job %q keeps its %d ranks, which the machines in --machines share", j.rec.Name, ranks)
		}
	}
}

// noteLead tells the other launchers, and later launches, which machines have led, once a script here does.
func (m *listed) noteLead() {
	if m.peers.State().Led != nil || !m.saves.hasLed() {
		return
	}
	led := m.announcer.leaders()
	if !slices.Contains(led, m.Name()) {
		led = append(led, m.Name())
	}
	m.peers.Tell(machines.ScriptLed(led))
	m.remember()
}

// noteEnd records how the scripts have ended. The machine keeps serving.
func (m *listed) noteEnd(ctx context.Context, own *scripts) {
	halt := m.quarantine.Explain(ctx, m.cluster.forRecovery(), m.notFinite)
	if err := context.Cause(own.ended); !errors.Is(err, context.Canceled) {
		own.err = err
		own.replaceable = !errors.As(err, new(hopeless)) && (m.failedAsBefore(own) || !m.trainingIsOver(ctx))
	}
	own.ended = nil
	m.noteLead()
	m.peers.Tell(machines.ScriptsEnded(machines.Outcome{Err: own.err, Hopeless: errors.As(own.err, new(hopeless)), Halt: halt}))
	switch {
	case own.err == nil || !own.replaceable || m.peers.View().ScriptsEnded():
	case m.cmd.retriesAfter(own.err):
		m.out.say("%v; this machine keeps serving, and tries again in %v if others train", own.err, own.retries.schedule(time.Now()))
	default:
		m.out.say("%v; this machine keeps serving while others train", own.err)
	}
	if own.err == nil && m.noneJoined(ctx) {
		m.warnNoneJoined()
	}
}
