package faults

import (
	"errors"
	"hash/crc32"
	"slices"
	"strconv"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/replica"
	"tributary/internal/core/snapshot"
	"tributary/internal/server/coord"
	"tributary/internal/server/host"
	"tributary/shard"
)

const (
	jobName    = "sim"
	serverTick = 50 * time.Millisecond
)

// serverNode is one machine. It has a name, a disk that outlives its processes, and the processes that run on it. There
// are several processes while a deposed one has not noticed that it was replaced.
type serverNode struct {
	w       *world
	name    string
	disk    map[ledger.Part][]byte
	left    map[ledger.Part][]byte // files of checkpoints that were abandoned by a rollback to an earlier one
	seals   map[ledger.Part]uint32 // the checksums of the files, in a job with backups
	away    time.Duration          // The disk is unavailable until this time.
	procs   []*server
	starts  int
	journal ledger.State // the job's state according to the node's decisions.jsonl
}

// server is one parameter-server process. It runs shards and, if the placement says so, the coordinator.
type server struct {
	proc
	node *serverNode
	// deposed is true if a new process has replaced this one, which nevertheless keeps running.
	deposed    bool
	leaving    bool
	storeless  bool // The process is connected to a store that has since been lost or replaced.
	host       *host.Host
	hung       outage // Its disk hangs.
	readOnly   outage // Its disk refuses all writes.
	fitness    host.Fitness
	unfitAt    time.Duration // when it was last unfit
	leads      int           // counts the host's orders to start or stop the coordinator; a change cancels a delayed start
	self       ledger.Server
	shards     []*driven // by shard; nil where the process has no replica
	coord      *coord.Coordinator
	copies     map[ledger.Part][]byte         // the copies of a handover; nil for one that is awaited
	saving     []ledger.Part                  // the checkpoint files that are being written
	unfinished map[*driven][]snapshot.Section // by shard, the batches written so far to its unfinished checkpoint file
}

func (n *serverNode) start() {
	w := n.w
	n.checkStore()
	s := &server{proc: w.newProc(n.name), node: n, shards: make([]*driven, w.plan.shardSlots())}
	s.copies = map[ledger.Part][]byte{}
	s.self = ledger.Server{Node: n.name, Process: w.bump()}
	s.host = host.New(host.Config{Terms: w.pipe.Terms, Self: s.self, Owners: w.owners, Coordinator: w.coordinator, Echo: true}, s.clock())
	n.procs = append(n.procs, s)
	n.starts++
	w.log(n.name, "starts")
	s.tick()
}

// startCoord reads the job's record now and starts a coordinator from it after a delay, so the record may be outdated
// by then. silent is the time since the last heartbeat of the previous coordinator's server.
func (s *server) startCoord(silent time.Duration) {
	w := s.w
	rec, revision, turn := w.stands(), w.auth.written, s.leads
	s.after(w.between(0, 50*time.Millisecond), func() {
		if cfg := w.coordConfig(); s.leads == turn && !s.storeless {
			cfg.Node, cfg.Silent = s.name, silent
			s.coord = coord.New(cfg, rec, revision, s.clock())
		}
	})
}

// crash ends the process. Each checkpoint file that it was writing is left either truncated, or complete but not
// reported to the coordinator. The job must not depend on such a file.
func (s *server) crash() {
	w := s.w
	w.log(s.name, "crashes")
	s.die()
	for _, f := range s.saving {
		if b := s.node.disk[f]; len(b) > 0 && w.chance(0.5) {
			w.counts.TornCuts++
			if s.node.disk[f] = b[:w.intn(len(b))]; w.plan.hasBackups() {
				// A truncated file must not count as a copy after a failover. Real ones have a temporary name.
				delete(s.node.disk, f)
			}
		}
	}
	s.node.procs = slices.DeleteFunc(s.node.procs, func(x *server) bool { return x == s })
}

func (s *server) tick() {
	for k, sh := range s.shards {
		if sh != nil && !s.host.Idle() {
			s.do(k, sh.Tick(s.clock()))
		}
	}
	if s.coord != nil {
		s.doCoord(s.coord.Tick(s.clock()))
	}
	if s.coord != nil && s.coord.Deposed() {
		s.coord = nil
		s.doHost(s.host.Deposed(s.clock()))
	}
	s.checkFitness()
	s.doHost(s.host.Tick(true, s.clock()))
	s.after(serverTick, s.tick)
}

// do performs the outputs of shard k: it sends messages, and saves, loads or deletes checkpoint files.
func (s *server) do(k int, outs []shard.Out) {
	w := s.w
	for i := range outs {
		o := &outs[i]
		switch o.Kind {
		case shard.ToWorker:
			if s.shards[k].Role() == replica.Backup {
				w.counts.ReadLocally++
			}
			s.toWorker(o.Worker, &o.H, o.Tail, o.Stays)
		case shard.ToWorkers:
			s.broadcast(k, o)
		case shard.ToCoord:
			if o.H.Kind == wire.Held && wire.StandstillOf(&o.H).Reached {
				w.strikeHandover(atBarrier, s.node)
			}
			s.toCoord(&o.H, o.Tail)
		case shard.ToShard:
			s.toShard(o.Shard, &o.H, o.Tail)
		case replica.ToPeer:
			s.toPeer(k, o)
		case replica.Withdraw:
			w.log(s.node.name, "withdraws the file", o.Cut.Timeline, o.Cut.Step, uint64(k))
			delete(s.node.disk, ledger.Part{Cut: o.Cut, Shard: k})
		case shard.SaveCheckpoint:
			s.saveBatch(k, o)
		case shard.DropCheckpoints:
			s.drop(&o.Kept, func(of int) bool { return of == k })
		case shard.LoadCheckpoint:
			id, sh := o.Cut, s.shards[k]
			if o.InMemory {
				s.after(0, func() { s.loadCopy(sh, ledger.Part{Cut: id, Shard: k}) })
				continue
			}
			s.after(w.between(0, w.plan.Faults.Disk), func() { s.load(k, sh, id) })
		}
	}
	s.step(k)
}

// errAway is the error for any file on an unavailable disk.
var errAway = errors.New("the disk is away")

// read returns the content of a checkpoint file, even if a rollback has abandoned that checkpoint.
func (n *serverNode) read(f ledger.Part) []byte {
	if b, ok := n.disk[f]; ok {
		return b
	}
	return n.left[f]
}

// save writes a checkpoint file. While the disk is unavailable, writing fails for even shards and hangs for odd ones.
func (s *server) save(k int, id ledger.CheckpointID, data []byte) {
	sh := s.shards[k]
	if s.w.now < s.readOnly.until {
		s.later(k, sh, 0, func() []shard.Out { return sh.CheckpointNotSaved(id, errReadOnly, s.clock()) })
		return
	}
	if s.w.now < s.node.away && k%2 == 0 {
		s.w.counts.Unsaved++
		s.later(k, sh, s.w.between(0, s.w.plan.Faults.Disk), func() []shard.Out { return sh.CheckpointNotSaved(id, errAway, s.clock()) })
		return
	}
	f := ledger.Part{Cut: id, Shard: k}
	seal := uint32(0)
	if s.w.plan.hasBackups() {
		seal = crc32.ChecksumIEEE(data) // The polynomial of the sections' own checksums would cancel their contents.
	}
	s.saving = append(s.saving, f)
	s.after(max(0, s.node.away-s.w.now, s.hung.until-s.w.now)+s.w.between(0, s.w.plan.Faults.Disk), func() {
		if was, ok := s.w.audit.fetched[f]; ok && was != seal {
			s.w.fail("shard %d changes its file of the checkpoint at step %d, which another server has copied", k, id.Step)
		}
		s.node.disk[f], s.node.seals[f] = data, seal
		s.host.BytesMoved(s.clock())
		s.w.log(s.node.name, "writes the file", id.Timeline, id.Step, uint64(k), uint64(seal))
		if sh.Role() == replica.Backup {
			s.w.audit.copied[f] = true
		}
		if s.w.bad(s.w.plan.Faults.CutCrash / 2) {
			s.w.after(0, s.node.fail)
		}
		s.after(s.w.between(0, s.w.plan.Faults.Disk), func() {
			s.saving = slices.DeleteFunc(s.saving, func(x ledger.Part) bool { return x == f })
			s.list()
			s.later(k, sh, 0, func() []shard.Out { return sh.CheckpointSaved(id, seal, s.clock()) })
		})
	})
}

// drop deletes the files of superseded checkpoints, and moves those that a rollback abandoned to the node's left map.
// Its second argument selects the shards. It does nothing while the disk is unavailable.
func (s *server) drop(kept *ledger.Kept, of func(shard int) bool) {
	n := s.node
	if s.w.now < n.away {
		return
	}
	for f, b := range n.disk {
		switch {
		case !of(f.Shard):
		case kept.LeftBehind(f.Cut):
			n.left[f] = b
			delete(n.disk, f)
		case kept.Obsolete(f.Cut):
			s.w.audit.deletes(f.Cut)
			delete(n.disk, f)
		}
	}
}

func (s *server) doCoord(outs []coord.Out) {
	w, c := s.w, s.coord
	defer w.charge(w.charge(""))
	for i := range outs {
		o := &outs[i]
		switch o.Kind {
		case coord.ToWorker:
			s.toWorker(o.Worker, &o.H, o.Tail, false)
		case coord.ToShard:
			s.toShard(o.Shard, &o.H, o.Tail)
		case coord.ToAll:
			s.toServers(&o.H, o.Tail, false)
			for k := range c.Ledger().Owners {
				s.toShard(k, &o.H, o.Tail)
			}
			s.toWorkers(&o.H, o.Tail, false)
			s.toFollowers("", &o.H, o.Tail)
		case coord.Propose:
			s.auditSurvivors(c, o.Decision)
			if o.Decision.IsHandover() {
				w.strikeHandover(atProposal, s.node)
			}
			proposed := *o
			s.after(w.between(time.Millisecond, 30*time.Millisecond), func() { s.propose(c, &proposed) })
		case coord.Recall, coord.Recheck:
			s.recall(c)
		case coord.Enlist:
			worker, nonce := o.Worker, o.Nonce
			s.after(w.between(time.Millisecond, 30*time.Millisecond), func() { s.enlist(c, worker, nonce) })
		case coord.Note:
			w.printf("%s: note: %s", s.name, o.Text)
		}
	}
}

func (p *proc) toWorker(name string, h *wire.Header, tail []byte, stays bool) {
	defer p.w.charge(p.w.charge(""))
	p.toFollowers(name, h, tail)
	for _, n := range p.w.workers {
		if n.name == name {
			p.send(n.name, h, tail, stays, n.hear)
		}
	}
}

func (p *proc) toWorkers(h *wire.Header, tail []byte, stays bool) {
	for _, n := range p.w.workers {
		p.send(n.name, h, tail, stays, n.hear)
	}
}

func (p *proc) toShard(k int, h *wire.Header, tail []byte) {
	p.send(shardName(k), h, tail, false, func(m *wire.Message) {
		for _, s := range p.w.processes() {
			if sh := s.shards[k]; sh != nil {
				s.hear(m, func(m *wire.Message) { s.deliver(k, sh, m) })
			}
		}
	})
}

func (w *world) processes() []*server {
	all := make([]*server, 0, len(w.servers))
	for _, n := range w.servers {
		all = append(all, n.procs...)
	}
	return all
}

// later is like after, for an action of a shard. It does nothing if the shard has been stopped by then.
func (s *server) later(k int, sh *driven, d time.Duration, f func() []shard.Out) {
	s.after(d, func() {
		if s.shards[k] == sh {
			s.do(k, f())
		}
	})
}

func (p *proc) toCoord(h *wire.Header, tail []byte) {
	p.send("coordinator", h, tail, false, func(m *wire.Message) {
		for _, s := range p.w.processes() {
			s.coordHears(m)
			if (s.host.Ledger().Finished || s.host.Idle()) && (m.Kind == wire.Join || m.Kind == wire.AskNews) {
				s.hear(m, func(*wire.Message) { s.doHost(s.host.Wake(s.clock())) })
			}
		}
	})
}

func (s *server) coordHears(m *wire.Message) {
	if c := s.coord; c != nil {
		s.hear(m, func(m *wire.Message) {
			if s.coord == c {
				s.doCoord(c.Handle(m, s.clock()))
			}
		})
	}
}

func shardName(k int) string { return "shard-" + strconv.Itoa(k) }
