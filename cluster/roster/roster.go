// Package roster is what the servers of a job know of each other: which are alive, which are
// leaving, and which checkpoint files they have. It comes from heartbeats and is never recorded,
// because folders get lost and copied by hand. The package is pure: no clock, no network.
//
// Its API may change.
package roster

import (
	"slices"
	"strings"
	"time"

	"tributary/ledger"
)

const (
	// BeatEvery is the longest time between two heartbeats of a server.
	BeatEvery = 250 * time.Millisecond
	// Gather is how long a new process listens before it takes silence for absence.
	Gather = 3 * BeatEvery
	// SilentAfter is how long a server counts as alive after a heartbeat.
	SilentAfter = 2 * time.Second
	// forgetAfter is how long a silent server is remembered, to be named.
	forgetAfter = 24 * time.Hour
)

// Server is a server as it was last heard.
type Server struct {
	Beat
	Heard time.Duration
}

// Roster is the servers that were heard.
type Roster struct {
	since time.Duration
	all   []*Server // by name
}

// New returns a roster that begins to listen now.
func New(now time.Duration) *Roster { return &Roster{since: now} }

func (r *Roster) find(node string) (int, bool) {
	return slices.BinarySearchFunc(r.all, node, func(s *Server, node string) int { return strings.Compare(s.Node, node) })
}

// Hear takes a heartbeat, unless a later one of its node is known. It reports whether it is the first of
// its process.
func (r *Roster) Hear(b *Beat, now time.Duration) (first bool) {
	i, known := r.find(b.Node)
	if !known {
		r.all = slices.Insert(r.all, i, &Server{*b, now})
		r.all = slices.DeleteFunc(r.all, func(s *Server) bool { return now-s.Heard > forgetAfter })
		return true
	}
	s := r.all[i]
	if first = b.After(s.Server); first || b.Server == s.Server && b.Seq >= s.Seq {
		*s = Server{*b, now}
	}
	return first
}

// Touch takes note of another message of a process.
func (r *Roster) Touch(who ledger.Server, now time.Duration) {
	if s := r.Get(who.Node); s != nil && s.Server == who {
		s.Heard = now
	}
}

// Delay takes a time in which this process could not listen out of every silence.
func (r *Roster) Delay(d time.Duration) {
	r.since += d
	for _, s := range r.all {
		s.Heard += d
	}
}

// Gathered reports whether all servers that are alive should have been heard by now.
func (r *Roster) Gathered(now time.Duration) bool { return now-r.since >= Gather }

// Get returns a server that was heard, or nil.
func (r *Roster) Get(node string) *Server {
	if i, ok := r.find(node); ok {
		return r.all[i]
	}
	return nil
}

// All are the servers that were heard, by name. The caller must not change them.
func (r *Roster) All() []*Server { return r.all }

// Silence is how long a node has not been heard.
func (r *Roster) Silence(node string, now time.Duration) time.Duration {
	if s := r.Get(node); s != nil {
		return now - s.Heard
	}
	return now - r.since
}

// Alive reports whether the server, which may be nil, was heard lately.
func (s *Server) Alive(now time.Duration) bool { return s != nil && now-s.Heard <= SilentAfter }

// Stays reports whether the server is alive and not leaving.
func (s *Server) Stays(now time.Duration) bool { return s.Alive(now) && !s.Is(Leaving) }

// Names are those of the servers that fit, sorted.
func (r *Roster) Names(fits func(*Server) bool) (names []string) {
	for _, s := range r.all {
		if fits(s) {
			names = append(names, s.Node)
		}
	}
	return names
}

// Staying are the names of the servers that stay.
func (r *Roster) Staying(now time.Duration) []string {
	return r.Names(func(s *Server) bool { return s.Stays(now) })
}

// Holders are the live servers that have a part. Until a checkpoint is recorded only the file of
// the shard's owner counts, and copies of it: an earlier job of this name may have left others.
func (r *Roster) Holders(p ledger.Part, led *ledger.State, now time.Duration) []string {
	var want uint32
	if Pending(p.Cut, led) {
		owner := r.Get(led.Owner(p.Shard).Node)
		if owner == nil || !owner.Files.Has(p) {
			return nil
		}
		want, _ = owner.Files.Seal(p)
	}
	return r.Names(func(s *Server) bool {
		seal, ok := s.Files.Seal(p)
		return ok && s.Alive(now) && (want == 0 || seal == want)
	})
}

// Pending reports whether a checkpoint may yet be recorded.
func Pending(id ledger.CutID, led *ledger.State) bool {
	return id.Timeline == led.Timeline && id.Step > led.Newest().Step
}

// Listed reports whether heartbeats list the files of a checkpoint: those that the job may go on from.
func Listed(id ledger.CutID, led *ledger.State) bool {
	return Pending(id, led) || id == ledger.CutID{} || slices.Contains(led.Cuts, id) || slices.Contains(led.Left, id)
}

// Guarded are the recorded checkpoints that get a new copy when one is lost, the newest last.
func Guarded(led *ledger.State) []ledger.CutID { return led.Cuts }

// Copies is how many servers are to have each file.
const Copies = 2
