package ledger

import (
	"cmp"
	"fmt"
	"slices"
)

// Server identifies one run of a job on one server process. A different Server value has none of this one's in-memory
// state.
type Server struct {
	Node    string `json:"node"`
	Process uint64 `json:"process,omitempty"` // store revision at which the process took its lease
	Run     uint64 `json:"run,omitempty"`     // increases when the process restarts its part of the job
}

// After reports whether s started later than o. Both must be on the same node.
func (s Server) After(o Server) bool {
	return cmp.Or(cmp.Compare(s.Process, o.Process), cmp.Compare(s.Run, o.Run)) > 0
}

// Placement maps each shard to the server that owns it (its primary) and to its backup. It is read only. It is empty
// before the first Begin and in Begins written up to commit adb19cc; the nodes in the job's record apply then.
type Placement struct {
	Servers []Server `json:"servers,omitempty"`
	Owners  []int    `json:"owners,omitempty"`  // by shard: an index of Servers
	Backups []int    `json:"backups,omitempty"` // by shard: an index of Servers, or −1; nil if no shard has a backup
}

// Place returns the placement in which owners[k] owns shard k.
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

// Or returns p if it is not empty. Otherwise it returns a placement of shard k on nodes[k], without process identities.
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

// Owner returns the server that owns shard k, or the zero value if there is none.
func (p Placement) Owner(k int) Server {
	if k >= len(p.Owners) {
		return Server{}
	}
	return p.Servers[p.Owners[k]]
}

// Nodes returns the name of each shard's owner, indexed by shard.
func (p Placement) Nodes() []string {
	names := make([]string, len(p.Owners))
	for k := range names {
		names[k] = p.Owner(k).Node
	}
	return names
}

// Has reports whether a node runs the primary or the backup of a shard.
func (p Placement) Has(node string) bool {
	return slices.ContainsFunc(p.Servers, func(s Server) bool { return s.Node == node })
}

func (p Placement) check(shards int) error {
	stranger := func(i int) bool { return i < 0 || i >= len(p.Servers) }
	if len(p.Owners) > 0 && len(p.Owners) != shards || len(p.Servers) > len(p.Owners)+len(p.Backups) || slices.ContainsFunc(p.Owners, stranger) {
		return fmt.Errorf("%d owners of %d shards among %d servers", len(p.Owners), shards, len(p.Servers))
	}
	return p.checkBackups()
}

// Sharding records the number of shards that a job has from Timeline on. A checkpoint has one file per shard.
type Sharding struct {
	Timeline uint64 `json:"timeline"`
	Shards   int    `json:"shards"`
}

// Parts returns the number of files of checkpoint id, which is the number of shards when it was taken. submitted is the
// number of shards that the job was submitted with.
func (s *State) Parts(id CheckpointID, submitted int) int {
	for _, x := range slices.Backward(s.Shardings) {
		if x.Timeline <= id.Timeline {
			return x.Shards
		}
	}
	return submitted
}

// Shards returns the job's current number of shards, or submitted if no placement is recorded yet.
func (s *State) Shards(submitted int) int { return cmp.Or(len(s.Owners), submitted) }

// place installs the shard owners of a Begin decision, and records shard moves and a changed number of shards.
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
	return cmp.Or(s.Placement.check(len(s.Epochs)), s.checkHandovers())
}

// AtStop reports whether the job is stopped and has a checkpoint at its stop step.
func (s *State) AtStop() bool { return s.Stopped && !s.CatchingUp && s.Newest().Step == s.StopAt }

// MadeLonger is the stop reason of a finished job that has got further steps, until the job is resumed.
const MadeLonger = "it was made longer"

// StoppedInPlace reports whether the current timeline has had a stop in place, after which no shard takes a step.
func (s *State) StoppedInPlace() bool { return s.Stopped && s.InPlace == s.Timeline && s.Timeline > 0 }

// Rests reports whether the job is halted, finished or stopped, so that a new timeline counts as a resume and not as a
// rollback. A job that is stopping for a move must have reached its checkpoint.
func (s *State) Rests() bool { return s.Halted || s.Finished || s.Stopped && (!s.Moving || s.AtStop()) }

// Part names one file of a checkpoint.
type Part struct {
	Cut   CheckpointID
	Shard int
}
