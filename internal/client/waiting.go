package client

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
)

// Waiting returns a message for users that describes what blocks the session, or "" if nothing does.
func (s *Session) Waiting(now time.Duration) string {
	switch {
	case s.inc == 0 && s.joining.waitText != "":
		return s.joining.waitText
	case s.inc == 0:
		return fmt.Sprintf("waiting for the coordinator of job %q: nobody answers; was the job submitted?", s.cfg.Job)
	case s.joining.cause != "" && s.now-s.joining.causeAt <= 6*s.cfg.Retry: // The coordinator repeats it for every heartbeat.
		return s.joining.cause
	case s.plan.HasRegisteredClients() && s.clientWaiting() != "":
		return s.clientWaiting()
	case s.led.Timeline == 0:
		return fmt.Sprintf("waiting for job %q to start: too few workers or parameter servers so far", s.cfg.Job)
	case s.learner != nil:
		return s.learner.waiting()
	case s.plan.HasRegisteredClients(), s.lookups.current != nil:
	case len(s.ranks.served) == 0 && s.plan.Clients > 0:
		return "waiting for a round that asks a client of this worker"
	case len(s.ranks.served) == 0 && now < s.ranks.reassignment.until:
		return "waiting for a rank to serve: the job first completes its current step"
	case len(s.ranks.served) == 0 && (s.joining.beatInc != s.inc || now-s.joining.beatFrom < 2*s.plan.WorkerTimeout): // The ranks' workers may have ended.
		return "waiting for a rank to serve: the coordinator first finds out whether the job's earlier workers are still alive"
	case len(s.ranks.served) == 0 && s.led.Moving && !s.led.AtStop() && s.hasRoomForWorker():
		return "waiting for a rank to serve: the job first completes its current step and takes a checkpoint; reason: " + s.led.Reason
	case len(s.ranks.served) == 0 && s.plan.Bundle > 1:
		return fmt.Sprintf("waiting as a spare: each of the job's %d bundles has a worker", s.plan.Ranks/s.plan.Bundle)
	case len(s.ranks.served) == 0:
		return fmt.Sprintf("waiting for a rank to serve: all ranks are with other workers; ranks=%d is the limit, and a new job may have more", s.plan.Ranks)
	}
	if text, waits := s.nodes.neighbourWait(now); waits {
		return text
	}
	for k, at := range s.heard {
		// A shard that waits for a slower worker has nothing to say, but it answers every probe.
		unanswered := s.probed[k] > at && now-s.probed[k] > 4*s.cfg.Retry
		if unanswered && s.expects(k) && now-s.heardServerOf(k) > 5*s.cfg.Retry {
			return s.describeSilence(k, now-at)
		}
	}
	if text := s.pushes.describeUpload(); text != "" && !s.pulls.isUsualStep(now) {
		return text
	}
	return s.joining.waitText
}

// hasRoomForWorker reports whether the job has enough ranks, or bundles, to occupy one more worker.
func (c *core) hasRoomForWorker() bool {
	workers := map[string]bool{}
	for _, m := range c.led.Ranks {
		if m.Worker != "" {
			workers[m.Worker] = true
		}
	}
	return len(workers) < c.plan.Ranks/max(1, c.plan.Bundle)
}

// describeSilence names the server of a shard that does not answer, and says what to do if that lasts.
func (c *core) describeSilence(k int, silence time.Duration) string {
	text := fmt.Sprintf("waiting for shard %d: no answer for %v", k, silence.Round(100*time.Millisecond))
	if k >= len(c.led.Owners) {
		return text
	}
	text += " from server " + c.led.Servers[c.led.Owners[k]].Node
	if c.cfg.ServerAddress != nil {
		if address := c.cfg.ServerAddress(k); address != "" {
			text += " at " + address
		}
	}
	switch {
	case silence <= 3*time.Second:
	case c.now-c.beaconAt > 3*time.Second: // Otherwise the coordinator would name a lost second replica or store.
		text += ", nor from the coordinator, so another server or the brokers may have failed; see tributary status " + c.cfg.Job
	default:
		text += "; check that machine, and start the server again with its folder unless another takes over"
	}
	return text
}

// serverAddress implements [SessionConfig.ServerAddress].
func (w *Worker) serverAddress(shard int) string {
	if router, ok := w.opts.Conn.(interface{ ServerAddress(subject string) string }); ok {
		return router.ServerAddress(comm.ShardSubject(w.opts.Job, shard, w.opts.Worker))
	}
	return ""
}

// heardServerOf returns when any shard on the server of shard k last sent a message. On a slow link one shard's
// messages queue behind those of the others, so its silence alone is no sign of a failure.
func (c *core) heardServerOf(k int) time.Duration {
	last := c.heard[k]
	if owners := c.led.Owners; len(owners) == len(c.heard) {
		for other, at := range c.heard {
			if owners[other] == owners[k] {
				last = max(last, at)
			}
		}
	}
	return last
}

// expects reports whether the session is waiting for an acknowledgement, a parameter chunk or rows from shard k.
func (s *Session) expects(k int) bool {
	if s.lookups.awaits(k) || s.pushes.awaits(k) {
		return true
	}
	for d := range s.downloads {
		if slices.Contains(d.got[s.ranges[k].Lo:s.ranges[k].Hi], false) {
			return true
		}
	}
	return false
}

// expectsLowerShard reports whether the session is waiting for a lower shard on the server of shard k.
func (s *Session) expectsLowerShard(k int) bool {
	owners := s.led.Owners
	if !s.plan.Streaming || len(owners) != len(s.ranges) || k >= len(owners) {
		return false
	}
	for lower := range k {
		if owners[lower] == owners[k] && s.expects(lower) {
			return true
		}
	}
	return false
}

// handleWaiting handles a shard's report of which ranks a step is blocked on, and saves it as the text for [Session.Waiting].
func (s *Session) handleWaiting(m *wire.Message) {
	if len(m.Tail) != (s.plan.Ranks+7)/8 || int(m.Chunk) >= s.plan.Layout.Chunks() {
		return
	}
	s.pushes.noteWaiting(m)
	if s.expectsLowerShard(int(m.Shard)) {
		return // Healthy ranks hold this shard's chunks back until the lower ones complete; see [serverWindows].
	}
	var others []int
	for rank := range s.plan.Ranks {
		if m.Tail[rank/8]&(1<<(rank%8)) != 0 && s.ranks.served[rank] == nil {
			others = append(others, rank)
		}
	}
	if len(others) > 0 {
		open := fmt.Sprint("step ", s.updateCount(m.Step))
		if s.plan.Network != nil {
			open = fmt.Sprint("the commit of round ", s.updateCount(m.Step+1))
		}
		s.joining.setWaitText(open + " waits for " + s.nameRanks(others))
	}
}

// namedRanks is the number of ranks that a message names.
const namedRanks = 3

// nameRanks lists the first few ranks with their workers, and counts the others.
func (c *core) nameRanks(ranks []int) string {
	var names []string
	for _, rank := range ranks[:min(len(ranks), namedRanks)] {
		who := "nobody"
		if member, ok := c.led.Member(rank); ok {
			who = member.Worker
		}
		name := c.led.Round.Who(rank)
		if c.plan.Network != nil {
			name = fmt.Sprint("node ", rank)
		}
		names = append(names, fmt.Sprintf("%s (%s)", name, who))
	}
	text := strings.Join(names, ", ")
	if len(ranks) > namedRanks {
		text += fmt.Sprintf(" and %d more", len(ranks)-namedRanks)
	}
	return text
}

// usualFirstStep is how long a worker's first step may take before it counts as unusually long.
const usualFirstStep = 30 * time.Second

// isUsualStep reports whether the current step has so far taken less than twice as long as recent ones. A wait for other
// ranks is then not worth a message.
func (p *pulls) isUsualStep(now time.Duration) bool {
	return now-p.wholeAt < cmp.Or(2*p.pace, usualFirstStep)
}
