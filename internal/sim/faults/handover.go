package faults

import (
	"slices"
	"time"

	"tributary/checkpoint"
	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
)

// handoverStage is a moment of a handover at which a server may fail.
type handoverStage uint8

const (
	atBarrier  handoverStage = iota // A shard has reached the step of the handover.
	atProposal                      // The decision is on its way to the store.
	atDecision                      // The store has the decision, and the servers do not know it.
	atCopy                          // An old replica has left its copy.
	atFetch                         // A copy is on its way.
	atArrival                       // A server has received a copy, and has not announced that.
	atLoad                          // A new replica has loaded its copy.
	numStages
)

// handoverStrikes is the state of the faults that a run aims at handovers.
type handoverStrikes struct {
	done  int
	armed bool
	stage handoverStage // of the next strike, if it is armed
}

// drawHandovers gives most plans that can hand over a further server, and enough steps for losses and returns.
func (p *Plan) drawHandovers(d *dice) {
	waitsForAll := p.Closing.Who == round.Everybody && p.Closing.Fragments == 0 && p.Staleness == 0
	if !p.hasBackups() || !waitsForAll || p.hasTables() || p.Followers.Count > 0 || p.Operator.Alone || !d.chance(0.8) {
		return
	}
	p.Backups.HandoverStrikes = d.pick(1, 3)
	p.Servers = max(p.Servers, d.pick(2, 4))
	p.Steps += 16 * p.Phases
}

// provokeHandovers crashes a server while the job trains with all of its backups, as many times as are left.
func (w *world) provokeHandovers(left int) {
	if left == 0 || !w.pipe.Plan().HandsOver {
		return
	}
	var look func()
	look = func() {
		led := &w.auth.led
		if led.Backups == nil || slices.Contains(led.Backups, -1) || led.Stopped || w.now-w.moved > serverTick {
			w.after(w.between(serverTick, 4*serverTick), look)
			return
		}
		n := w.node(led.Servers[w.intn(len(led.Servers))].Node)
		if s := n.live(); s != nil {
			w.counts.ServerCrashes++
			s.crash()
			n.comeBack(w.between(0, w.plan.Backups.Failover+w.plan.Moves.Replace))
		}
		w.after(w.between(2*time.Second, 8*time.Second), func() { w.provokeHandovers(left - 1) })
	}
	w.after(w.between(time.Second, 3*time.Second), look)
}

// strikeHandover may crash, pause or cut off a server when a handover reaches a stage on node n.
func (w *world) strikeHandover(stage handoverStage, n *serverNode) {
	s := &w.handoverStrikes
	if s.done >= w.plan.Backups.HandoverStrikes {
		return
	}
	if !s.armed {
		s.armed = true
		s.stage = handoverStage(w.intn(int(numStages)))
	}
	if stage != s.stage || w.chance(0.3) {
		return
	}
	s.armed = false
	s.done++
	w.counts.HandoverStrikes++
	victim, harm := []*serverNode{n, w.leader(), w.servers[w.intn(len(w.servers))]}[w.intn(3)], w.intn(6)
	w.log(victim.name, "is struck in a handover", uint64(stage))
	w.after(w.between(0, w.plan.Faults.MaxDelay), func() {
		switch harm {
		case 0, 1:
			w.disturb(victim.newest(), harm == 0)
		case 2, 3:
			victim.fail()
		default:
			victim.failForLong()
		}
	})
}

// handOver stops the replica of a shard, which leaves the copy p.
func (s *server) handOver(p ledger.Part) {
	w := s.w
	sections := s.shards[p.Shard].HandOver(p.Cut.Step, s.clock())
	s.shards[p.Shard] = nil
	if sections == nil {
		w.fail("the replica of shard %d on %s does not wait before step %d, at which it is handed over", p.Shard, s.name, p.Cut.Step)
		return
	}
	bytes := checkpoint.Encode(sections)
	s.copies[p] = nil
	s.after(w.between(0, 100*time.Millisecond), func() { s.keepCopy(p, bytes, atCopy) })
}

// keepCopy stores the copy p, unless the host has dropped it meanwhile.
func (s *server) keepCopy(p ledger.Part, bytes []byte, stage handoverStage) {
	if _, needed := s.copies[p]; needed {
		s.copies[p] = bytes
		s.w.audit.holders[holder{s.self, p}] = true
		s.w.strikeHandover(stage, s.node)
		s.doHost(s.host.Copied(p, nil, s.clock()))
	}
}

// fetchCopy fetches the copy p from the memory of another node.
func (s *server) fetchCopy(p ledger.Part, from string) {
	w, source := s.w, s.w.node(from)
	s.copies[p] = nil
	w.strikeHandover(atFetch, source)
	s.after(w.between(time.Millisecond, 100*time.Millisecond+w.plan.Faults.Disk), func() {
		giver := source.live()
		reachable := giver != nil && w.now >= max(giver.mute, giver.deaf, giver.paused, giver.narrow.until, s.mute, s.deaf, s.narrow.until)
		if reachable && giver.copies[p] != nil && !w.bad(w.plan.Faults.Loss) {
			s.keepCopy(p, giver.copies[p], atArrival)
		} else {
			s.doHost(s.host.Copied(p, errNoAnswer, s.clock()))
		}
	})
}

// loadCopy gives the replica r the copy p, once its server has it.
func (s *server) loadCopy(r *driven, p ledger.Part) {
	if s.shards[p.Shard] != r {
		return
	}
	if s.copies[p] == nil {
		s.after(serverTick/5, func() { s.loadCopy(r, p) })
		return
	}
	sections, err := checkpoint.Decode(s.copies[p])
	if err != nil {
		s.w.fail("the copy of shard %d: %v", p.Shard, err)
	}
	s.w.strikeHandover(atLoad, s.node)
	s.do(p.Shard, r.CheckpointLoaded(p.Cut, sections, s.clock()))
	s.doHost(s.host.CopyLoaded(p, s.clock()))
}
