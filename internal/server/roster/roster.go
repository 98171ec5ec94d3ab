// Package roster tracks the servers of a job: which are alive, which are leaving, and which checkpoint files they hold.
// It is built from heartbeats and never persisted, because folders can be lost or copied by hand. The package is pure:
// it uses no clock and no network.
package roster

import (
	"slices"
	"strings"
	"time"

	"tributary/internal/core/ledger"
)

const (
	// BeatEvery is the longest time between two heartbeats of a server.
	BeatEvery = 250 * time.Millisecond
	// Gather is how long a new process collects heartbeats before it assumes that the remaining servers are absent.
	Gather = 3 * BeatEvery
	// SilentAfter is how long a server counts as alive after a heartbeat.
	SilentAfter = 2 * time.Second
	// forgetAfter is how long a silent server is remembered, so that messages can still name it.
	forgetAfter = 24 * time.Hour
)

// Server is a server's latest heartbeat, with the time at which its last message arrived.
type Server struct {
	Beat
	Heard time.Duration

	hashed uint64 // the hash of Beat
}

// Roster holds the latest heartbeat of every known server.
type Roster struct {
	since   time.Duration
	all     []*Server // by name
	byNode  map[string]*Server
	holders index
	// unfitSince has, for each node whose heartbeats say that it is unfit, the time of the first of them.
	unfitSince map[string]time.Duration
}

// New returns an empty roster that starts collecting heartbeats at now.
func New(now time.Duration) *Roster {
	return &Roster{since: now, byNode: map[string]*Server{}, holders: index{}, unfitSince: map[string]time.Duration{}}
}

func byName(s *Server, node string) int { return strings.Compare(s.Node, node) }

// Observe records a heartbeat, unless a later one from the same node is known. It reports whether this is the first
// heartbeat of the sending process. The roster keeps b.Files, which must not change afterwards.
func (r *Roster) Observe(b *Beat, now time.Duration) (first bool) {
	s := r.byNode[b.Node]
	first = s == nil || b.After(s.Server)
	if s == nil {
		r.forgetSilent(now)
		s = r.add(b.Node)
	}
	if !first && (b.Server != s.Server || b.Seq < s.Seq) {
		return false
	}
	if first || !b.Repeats(&s.Beat) {
		r.noteFitness(b, now)
		r.holders.update(s, s.Files, b.Files)
		s.hashed = b.hash()
	}
	s.Beat = *b
	s.Heard = now
	return first
}

func (r *Roster) add(node string) *Server {
	s := &Server{Beat: Beat{Server: ledger.Server{Node: node}}}
	i, _ := slices.BinarySearchFunc(r.all, node, byName)
	r.all = slices.Insert(r.all, i, s)
	r.byNode[node] = s
	return s
}

// forgetSilent removes the servers that have been silent for longer than forgetAfter.
func (r *Roster) forgetSilent(now time.Duration) {
	forgotten := func(s *Server) bool { return now-s.Heard > forgetAfter }
	for _, s := range r.all {
		if forgotten(s) {
			r.holders.update(s, s.Files, nil)
			delete(r.byNode, s.Node)
		}
	}
	r.all = slices.DeleteFunc(r.all, forgotten)
}

func (r *Roster) noteFitness(b *Beat, now time.Duration) {
	if _, was := r.unfitSince[b.Node]; !b.Is(Unfit) {
		delete(r.unfitSince, b.Node)
	} else if !was {
		r.unfitSince[b.Node] = now
	}
}

// UnfitFor returns for how long the node has been reporting that it is unfit, or 0 if it is fit.
func (r *Roster) UnfitFor(node string, now time.Duration) time.Duration {
	if since, is := r.unfitSince[node]; is {
		return now - since
	}
	return 0
}

// Touch records that a message other than a heartbeat arrived from a known server process at now.
func (r *Roster) Touch(sender ledger.Server, now time.Duration) {
	if s := r.Get(sender.Node); s != nil && s.Server == sender {
		s.Heard = now
	}
}

// Delay subtracts d from every server's time since its last heartbeat. d is a period in which this process could not
// receive.
func (r *Roster) Delay(d time.Duration) {
	r.since += d
	for node := range r.unfitSince {
		r.unfitSince[node] += d
	}
	for _, s := range r.all {
		s.Heard += d
	}
}

// Gathered reports whether the roster has been collecting long enough to have a heartbeat from every live server.
func (r *Roster) Gathered(now time.Duration) bool { return now-r.since >= Gather }

// Get returns the server with the given node name, or nil if it is unknown.
func (r *Roster) Get(node string) *Server { return r.byNode[node] }

// All returns all known servers, sorted by name. The caller must not modify them.
func (r *Roster) All() []*Server { return r.all }

// Silence returns the time since the node's last message or, for an unknown node, since the roster was created.
func (r *Roster) Silence(node string, now time.Duration) time.Duration {
	if s := r.Get(node); s != nil {
		return now - s.Heard
	}
	return now - r.since
}

// Alive reports whether the server's last message is at most [SilentAfter] old. A nil server is not alive.
func (s *Server) Alive(now time.Duration) bool { return s != nil && now-s.Heard <= SilentAfter }

// Stays reports whether the server is alive, fit and not leaving.
func (s *Server) Stays(now time.Duration) bool { return s.Alive(now) && !s.Is(Leaving|Unfit) }

// KeepsCopies reports whether the server stays, and so does its disk.
func (s *Server) KeepsCopies(now time.Duration) bool { return s.Stays(now) && !s.Is(Departs) }

// TakesThirdCopies reports whether the server keeps copies, and has room for more than a job needs.
func (s *Server) TakesThirdCopies(now time.Duration) bool {
	return s.KeepsCopies(now) && !s.Is(LowDisk)
}

// Names returns the sorted names of the servers for which fits returns true.
func (r *Roster) Names(fits func(*Server) bool) (names []string) {
	for _, s := range r.all {
		if fits(s) {
			names = append(names, s.Node)
		}
	}
	return names
}

// Staying returns the sorted names of the servers that are alive, fit and not leaving.
func (r *Roster) Staying(now time.Duration) []string {
	return r.Names(func(s *Server) bool { return s.Stays(now) })
}

// Holders returns the names of the live servers that have the file for checkpoint part p. Until the checkpoint is
// recorded, only the file of the shard's owner and its copies count, because an earlier job of the same name may have
// left other files.
func (r *Roster) Holders(p ledger.Part, led *ledger.State, now time.Duration) []string {
	var want uint32
	if Pending(p.Cut, led) {
		writer := r.writerOf(p, led)
		if writer == nil {
			return nil
		}
		want, _ = writer.Files.Seal(p)
	}
	var names []string
	for _, s := range r.holders[p.Cut][p.Shard] {
		if seal, _ := s.Files.Seal(p); s.Alive(now) && (want == 0 || seal == want) {
			names = append(names, s.Node)
		}
	}
	return names
}

// writerOf returns the owner that has written a part of a pending checkpoint, or nil if none has its file. A handover may
// since have given the shard to a server that lacks the file.
func (r *Roster) writerOf(p ledger.Part, led *ledger.State) *Server {
	has := func(s *Server) bool { return s != nil && s.Files.Has(p) }
	if s := r.Get(led.Owner(p.Shard).Node); has(s) {
		return s
	}
	if h := led.LastHandover; h.Has(p.Shard) && p.Cut.Step < h.Step {
		if s := r.Get(h.From.Owner(p.Shard).Node); has(s) {
			return s
		}
	}
	return nil
}

// Pending reports whether checkpoint id may still be recorded: it is in the current timeline and newer than the latest
// recorded checkpoint.
func Pending(id ledger.CheckpointID, led *ledger.State) bool {
	return id.Timeline == led.Timeline && led.Supersedes(id.Step)
}

// Listed reports whether heartbeats list the files of checkpoint id, which they do for every checkpoint that the job
// may resume from.
func Listed(id ledger.CheckpointID, led *ledger.State) bool {
	return Pending(id, led) || id == ledger.CheckpointID{} || slices.Contains(led.Cuts, id) || slices.Contains(led.Left, id)
}

// Guarded returns the recorded checkpoints whose lost copies are replaced, oldest first.
func Guarded(led *ledger.State) []ledger.CheckpointID { return led.Cuts }

// Copies is the number of servers that should hold each checkpoint file.
const Copies = 2
