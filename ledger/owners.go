package ledger

import (
	"cmp"
	"fmt"
	"slices"
)

// Server is a server's process, as far as one job goes: another one does not have what this one
// had in memory.
type Server struct {
	Node    string `json:"node"`
	Process uint64 `json:"process,omitempty"` // revision at which it took its lease
	Run     uint64 `json:"run,omitempty"`     // grows when the process starts its part of the job anew
}

// After reports whether s started later than o, another process of its node.
func (s Server) After(o Server) bool {
	return cmp.Or(cmp.Compare(s.Process, o.Process), cmp.Compare(s.Run, o.Run)) > 0
}

// Placement names the owner of each shard. It is empty before the first Begin, and in Begins up to
// commit adb19cc: then the nodes in the job's record count. It is never changed.
type Placement struct {
	Servers []Server `json:"servers,omitempty"`
	Owners  []int    `json:"owners,omitempty"` // by shard: an index of Servers
}

// Place returns the placement with these owners, by shard.
func Place(owners []Server) (p Placement) {
	for _, o := range owners {
		i := slices.Index(p.Servers, o)
		if i < 0 {
			i, p.Servers = len(p.Servers), append(p.Servers, o)
		}
		p.Owners = append(p.Owners, i)
	}
	return p
}

// Or returns p or, if it is empty, the placement on these nodes, which names no process.
func (p Placement) Or(nodes []string) Placement {
	if len(p.Owners) > 0 {
		return p
	}
	owners := make([]Server, len(nodes))
	for k, name := range nodes {
		owners[k].Node = name
	}
	return Place(owners)
}

// Owner is that of shard k; the zero value if there is none.
func (p Placement) Owner(k int) Server {
	if k >= len(p.Owners) {
		return Server{}
	}
	return p.Servers[p.Owners[k]]
}

// Nodes are the names of the owners, by shard.
func (p Placement) Nodes() []string {
	names := make([]string, len(p.Owners))
	for k := range names {
		names[k] = p.Owner(k).Node
	}
	return names
}

// Has reports whether a node owns a shard.
func (p Placement) Has(node string) bool {
	return slices.ContainsFunc(p.Servers, func(s Server) bool { return s.Node == node })
}

func (p Placement) check(shards int) error {
	stranger := func(i int) bool { return i < 0 || i >= len(p.Servers) }
	if len(p.Owners) > 0 && len(p.Owners) != shards || len(p.Servers) > len(p.Owners) || slices.ContainsFunc(p.Owners, stranger) {
		return fmt.Errorf("%d owners of %d shards among %d servers", len(p.Owners), shards, len(p.Servers))
	}
	return nil
}

// Sharding says that from a timeline on the job has so many shards, and its checkpoints as many
// parts.
type Sharding struct {
	Timeline uint64 `json:"timeline"`
	Shards   int    `json:"shards"`
}

// Parts is how many parts a checkpoint has, of a job that was submitted with so many shards.
func (s *State) Parts(id CheckpointID, submitted int) int {
	for _, x := range slices.Backward(s.Shardings) {
		if x.Timeline <= id.Timeline {
			return x.Shards
		}
	}
	return submitted
}

// Shards is how many the job has now, which was submitted with so many.
func (s *State) Shards(submitted int) int { return cmp.Or(len(s.Owners), submitted) }

// place enters the owners of a new timeline.
func (s *State) place(d *Decision) {
	for k := range min(len(s.Owners), len(d.Owners)) {
		if s.Owner(k).Node != d.Owner(k).Node {
			s.ShardMoves++
		}
	}
	s.Epochs, s.Placement = d.Epochs, d.Placement
	if n := len(d.Owners); n > 0 && n != s.Parts(CheckpointID{Timeline: d.Timeline}, 0) {
		s.Shardings = append(slices.Clip(s.Shardings), Sharding{d.Timeline, n})
	}
}

func (s *State) checkOwners() error {
	for _, x := range s.Shardings {
		if x.Shards < 1 || x.Shards > MaxShards {
			return fmt.Errorf("timeline %d with %d shards", x.Timeline, x.Shards)
		}
	}
	return s.Placement.check(len(s.Epochs))
}

// AtStop reports whether the job has reached the step that it stops at, with a checkpoint.
func (s *State) AtStop() bool { return s.Stopped && s.Newest().Step == s.StopAt }

// Rests reports whether a new timeline resumes the job, and is no rollback.
func (s *State) Rests() bool { return s.Halted || s.Finished || s.Stopped && (!s.Moving || s.AtStop()) }

// Part names one file of a checkpoint.
type Part struct {
	Cut   CheckpointID
	Shard int
}
