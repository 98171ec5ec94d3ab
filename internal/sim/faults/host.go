package faults

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"tributary/checkpoint"
	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
	"tributary/internal/server/host"
	"tributary/internal/server/roster"
)

func (s *server) doHost(outs []host.Out) {
	w := s.w
	for i := range outs {
		switch o := &outs[i]; o.Kind {
		case host.ToServers:
			s.toServers(&o.H, o.Tail, o.Repeats)
		case host.Recall:
			if rec := w.stands(); s.reachesStore() {
				s.after(w.between(0, 20*time.Millisecond), func() { s.doHost(s.host.Recalled(rec, s.clock())) })
			}
		case host.Journal:
			if led := o.Record.Sum(); led.N > s.node.journal.N {
				s.node.journal = *led
			}
		case host.Start:
			s.startShard(o.Shard, o.Self, &o.Record.State)
		case host.Reassign:
			s.reassign(o.Shard, &o.Record.State)
		case host.Stop:
			s.shards[o.Shard] = nil
		case host.HandOver:
			s.handOver(o.Part)
		case host.FetchCopy:
			s.fetchCopy(o.Part, o.From)
		case host.DropCopy:
			delete(s.copies, o.Part)
		case host.Lead:
			s.leads++
			s.startCoord(o.Silent)
		case host.Resign:
			s.leads++
			s.coord = nil
		case host.List:
			s.list()
		case host.Fetch:
			s.fetch(o.Part, o.From)
		}
	}
}

// toServers sends decisions and heartbeats to the hosts, and heartbeats also to the coordinators. A heartbeat that
// repeats the previous one reaches only its sender and the servers that have subscribed to such heartbeats.
func (s *server) toServers(h *wire.Header, tail []byte, repeats bool) {
	defer s.w.charge(s.w.charge(""))
	listens := func(to *server) bool { return !repeats || to.node == s.node || to.host.NeedsRepeats() }
	for _, n := range s.w.servers {
		if !slices.ContainsFunc(n.procs, listens) {
			continue
		}
		s.send(n.name, h, tail, false, func(m *wire.Message) {
			for _, to := range slices.Clone(n.procs) {
				if !listens(to) {
					continue
				}
				to.hear(m, func(m *wire.Message) { to.doHost(to.host.Handle(m, to.clock())) })
				if m.Kind == wire.Serving {
					to.coordHears(m)
				}
			}
		})
	}
}

// list removes obsolete checkpoint files of shards that run elsewhere, and tells the host which files the disk has.
func (s *server) list() {
	s.after(s.w.between(0, 10*time.Millisecond), func() {
		led, own := s.host.Ledger(), s.host.Shards()
		kept := led.Kept()
		s.drop(&kept, func(k int) bool { return !slices.Contains(own, k) })
		var files roster.Files
		for _, folder := range []map[ledger.Part][]byte{s.node.disk, s.node.left} {
			for p := range folder {
				if s.w.now >= s.node.away && roster.Listed(p.Cut, led) {
					files = files.With(roster.File{Part: p, Seal: s.node.seals[p]})
				}
			}
		}
		s.doHost(s.host.Listed(led.Timeline, files, s.clock()))
	})
}

var errNoAnswer = errors.New("it does not answer")

// fetch copies a file from another node's disk.
func (s *server) fetch(p ledger.Part, from string) {
	w, source := s.w, s.w.node(from)
	s.after(max(0, s.hung.until-w.now)+w.between(time.Millisecond, time.Millisecond+w.plan.Faults.Disk), func() {
		giver, b := source.live(), source.read(p)
		_, err := checkpoint.Decode(b)
		damaged := false
		switch {
		case giver == nil || b == nil || w.now < max(giver.mute, giver.deaf, giver.paused, s.mute, s.deaf) || w.bad(w.plan.Faults.Loss):
			err = errNoAnswer
		case w.now < max(giver.narrow.until, s.narrow.until):
			err = errNoAnswer
		case w.now < max(source.away, s.node.away):
			err = errAway
		case w.now < s.readOnly.until:
			err = errReadOnly
		case err != nil:
			damaged = true
			w.counts.BadCopies++
		default:
			s.node.disk[p], s.node.seals[p] = b, source.seals[p]
			w.log(s.node.name, "copies the file", p.Cut.Timeline, p.Cut.Step, uint64(p.Shard), uint64(source.seals[p]))
			w.audit.copied[p], w.audit.fetched[p] = true, source.seals[p]
			w.counts.Copies++
		}
		s.doHost(s.host.Fetched(roster.File{Part: p, Seal: s.node.seals[p]}, from, damaged, err, s.clock()))
	})
}

// load reads the checkpoint from which shard k starts. It first fetches the files that are missing or damaged on this
// server.
func (s *server) load(k int, sh *driven, id ledger.CheckpointID) {
	w, led := s.w, sh.Shard().Ledger()
	if s.shards[k] != sh || led.Base != id || k >= len(led.Epochs) {
		return
	}
	if w.now < s.node.away {
		w.counts.Awaited++
		s.do(k, sh.CheckpointNotLoaded(id, false, errAway, s.clock()))
		return
	}
	var all []snapshot.Section
	cfg := w.shardConfig(k, led)
	for _, p := range host.Needs(led, id, k, w.plan.Shards) {
		outs, absent := s.host.Bring(p, s.clock())
		s.doHost(outs)
		sections, err := checkpoint.Decode(s.node.read(p))
		coming := errors.Is(absent, host.ErrComing)
		if !coming {
			s.doHost(s.host.Read(p, err != nil && s.node.read(p) != nil, err, s.clock()))
		}
		switch {
		case coming || absent == nil && err != nil:
			s.after(serverTick, func() { s.load(k, sh, id) })
			return
		case err != nil:
			damaged := errors.Is(absent, host.ErrDamaged) || errors.Is(absent, host.ErrNowhere) && s.node.read(p) != nil
			s.do(k, sh.CheckpointNotLoaded(id, damaged, fmt.Errorf("%w; %w", err, absent), s.clock()))
			return
		}
		all = append(all, cfg.Needed(sections)...)
	}
	if w.plan.Memory.Batch > 0 { // Load in batches, and some sections twice, as after a read that failed halfway.
		sh.CheckpointRead(id, all[:len(all)*2/3])
		all = all[len(all)/3:]
	}
	s.do(k, sh.CheckpointLoaded(id, all, s.clock()))
}

func (w *world) node(name string) *serverNode {
	return w.servers[slices.IndexFunc(w.servers, func(n *serverNode) bool { return n.name == name })]
}

// leader returns the node that runs the coordinator.
func (w *world) leader() *serverNode { return w.node(cmp.Or(w.auth.led.Leader, w.coordinator)) }

// whole reads an intact copy of checkpoint file p from any node's disk, except that of the node given, if any.
func (w *world) whole(p ledger.Part, but *serverNode) (sections []snapshot.Section, err error) {
	err = errors.New("no other disk")
	for _, n := range w.servers {
		if n != but && err != nil {
			sections, err = checkpoint.Decode(n.read(p))
		}
	}
	return sections, err
}
