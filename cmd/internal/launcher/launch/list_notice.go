package launch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/launcher/machines"
	"tributary/comm"
	"tributary/internal/core/watch"
)

const (
	defaultNotice = 25 * time.Second
	// scriptsExitTime is the last part of a notice, which is left for the scripts to end.
	scriptsExitTime = 3 * time.Second
)

func (c *Cmd) notice() time.Duration {
	if c.Notice == nil {
		return defaultNotice
	}
	return *c.Notice
}

// scriptsTime returns a context that ends when the scripts have used up their part of the notice after a signal.
func (c *Cmd) scriptsTime(signalled context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancel(context.Background())
	stop := context.AfterFunc(signalled, func() {
		admin.Sleep(ctx, c.notice()-scriptsExitTime)
		cancel()
	})
	return ctx, func() {
		stop()
		cancel()
	}
}

// handOver moves the machine's shards and ranks to the others, and takes as long as the move does. The machine expects
// to be lost at the given time. handOver returns early if the whole run has to stop.
func (m *listed) handOver(own *scripts, lostAt time.Time) error {
	ctx, done := machines.While(context.Background(), m.peers, machines.HandOver)
	defer done()
	stepping, cancel := context.WithDeadline(ctx, lostAt.Add(-scriptsExitTime))
	defer cancel()
	steps := lastSteps{server: machines.ServerName(m.Place), prefix: m.cmd.place.Prefix, first: map[string]watch.Status{}}
	waits := func() bool { return own.ended != nil && own.ended.Err() == nil && m.hasOpenStep(stepping, steps) }
	open := waits() // This look precedes the move, because a new coordinator does not know the step at first.
	moved := make(chan error, 1)
	go func() { moved <- m.moveShards(ctx, lostAt) }()
	line := machines.WaitingLine{Say: m.out.say}
	for ; open && admin.Sleep(stepping, 2*retryEvery); open = waits() {
		line.Show(fmt.Sprintf("this machine's last step, as far as --notice %v allows", m.cmd.notice()))
	}
	m.awaitOwnSaves(own.inTime)
	m.parts.Dismiss()
	if own.ended != nil {
		<-own.done()
	}
	return <-moved
}

func (m *listed) moveShards(ctx context.Context, lostAt time.Time) error {
	for {
		n := m.node.Load()
		n.SetNotice(lostAt)
		if err := n.Leave(ctx); !errors.Is(err, comm.ErrDisconnected) || !admin.Sleep(ctx, retryEvery) {
			return err
		}
	}
}

// hasOpenStep reports whether a job may need batches that this machine's scripts can finish before the deadline of ctx.
func (m *listed) hasOpenStep(ctx context.Context, steps lastSteps) bool {
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	jobs, err := m.jobs(ctx)
	open := err != nil
	for _, j := range jobs {
		if !mayFinishStep(j) {
			continue
		}
		if s, err := m.cluster.servers.Status(ctx, j.rec); err != nil || steps.isOpen(s, time.Until(deadline)) {
			open = true // After an error, the coordinator may only be changing.
		}
	}
	return open
}

// mayFinishStep reports whether a job waits for batches. DiLoCo learners send their last updates when they get SIGTERM.
func mayFinishStep(j storedJob) bool {
	return j.state.Timeline > 0 && !j.state.Finished && !j.state.Halted && !j.state.StoppedInPlace() && !j.rec.Spec.HasFragments()
}

// lastSteps follows the last step in which a leaving machine takes part, for each job.
type lastSteps struct {
	server string
	prefix string                  // of the names of the machine's workers
	first  map[string]watch.Status // by job, when the machine began to leave
}

// isOpen reports whether that step is still open, and may end in the time that is left.
func (l lastSteps) isOpen(s watch.Status, left time.Duration) bool {
	first, known := l.first[s.Job]
	if !known {
		first = s
		l.first[s.Job] = s
	}
	computes := func(w watch.Worker) bool { return len(w.Ranks) > 0 && strings.HasPrefix(w.Name, l.prefix) }
	isOwn := func(x watch.Shard) bool { return x.Node == l.server || x.Backup == l.server }
	switch {
	case s.Ended() || s.Timeline != first.Timeline || !slices.ContainsFunc(first.Workers, computes):
		return false
	case slices.ContainsFunc(s.Shards, isOwn): // The coordinator chooses the step of the move.
		return true
	}
	return s.Step <= first.Step && s.StepEndsIn < left.Seconds()
}
