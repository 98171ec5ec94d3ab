package ledger

import (
	"errors"
	"fmt"
	"slices"
)

// A shard may have a backup on a second server. Backups start in a Begin or in a handover. Any other Failover promotes or
// removes them, and a Finish removes them all. A running replica therefore changes its epoch at most once.

// noBackup is the entry of [Placement.Backups] for a shard that has no backup.
const noBackup = -1

// PlaceWithBackups returns the placement in which owners[k] is the primary of shard k and backups[k] is its backup. A
// zero Server, or the end of the list, means that the shard has no backup.
func PlaceWithBackups(owners, backups []Server) Placement {
	p := Place(owners)
	for k, b := range backups {
		if b == (Server{}) {
			continue
		}
		if p.Backups == nil {
			p.Backups = slices.Repeat([]int{noBackup}, len(owners))
		}
		if p.Backups[k] = slices.Index(p.Servers, b); p.Backups[k] < 0 {
			p.Backups[k], p.Servers = len(p.Servers), append(p.Servers, b)
		}
	}
	return p
}

// Backup returns the server that runs the backup of shard k, and whether the shard has one.
func (p Placement) Backup(k int) (Server, bool) {
	if k < 0 || k >= len(p.Backups) || p.Backups[k] == noBackup {
		return Server{}, false
	}
	return p.Servers[p.Backups[k]], true
}

// BackupNodes returns the name of each shard's backup server, indexed by shard, with "" for a shard that has none.
func (p Placement) BackupNodes() []string {
	names := make([]string, len(p.Owners))
	for k := range names {
		b, _ := p.Backup(k)
		names[k] = b.Node
	}
	return names
}

// Replicas returns the number of primaries and backups that a node runs.
func (p Placement) Replicas(node string) (n int) {
	for k := range p.Owners {
		if b, ok := p.Backup(k); p.Owner(k).Node == node || ok && b.Node == node {
			n++
		}
	}
	return n
}

// withoutBackups returns p with its primaries only.
func (p Placement) withoutBackups() Placement {
	if p.Backups == nil {
		return p
	}
	owners := make([]Server, len(p.Owners))
	for k := range owners {
		owners[k] = p.Owner(k)
	}
	return Place(owners)
}

// checkBackups validates p.Backups. The owners must be valid.
func (p Placement) checkBackups() error {
	if len(p.Backups) > 0 && len(p.Backups) != len(p.Owners) {
		return fmt.Errorf("%d backups for %d shards", len(p.Backups), len(p.Owners))
	}
	for k, i := range p.Backups {
		switch {
		case i == noBackup:
		case i < 0 || i >= len(p.Servers):
			return fmt.Errorf("the backup of shard %d is on server %d of %d", k, i, len(p.Servers))
		case p.Servers[i].Node == p.Owner(k).Node:
			return fmt.Errorf("the primary and the backup of shard %d are both on %.64s", k, p.Owner(k).Node)
		}
	}
	return nil
}

// Cause says how the coordinator detected a failure.
type Cause string

// The causes of a failover.
const (
	Silent    Cause = "silent"    // The server sent no heartbeat for timeouts.failover.
	Restarted Cause = "restarted" // A new process of the server's node sent a heartbeat.
	Stalled   Cause = "stalled"   // The server is alive, but a backup on it acknowledged nothing.
	Unfit     Cause = "unfit"     // The server reported for timeouts.failover that its disk or its link fails.
	Exiting   Cause = "exiting"   // The server announced that its process exits, as after SIGTERM.
)

// Failure describes why a Failover was decided.
type Failure struct {
	Node  string `json:"node"` // the server that failed
	Cause Cause  `json:"cause"`
	// Millis is the time from the server's last message, or the backup's last acknowledgement, to the proposal.
	Millis int64 `json:"millis,omitempty"`
}

// PastFailover describes a Failover that has been applied.
type PastFailover struct {
	Failure
	Decision uint64 `json:"decision"` // its number, which is also the epoch of the backups that it promoted
	Timeline uint64 `json:"timeline"`
	Step     uint64 `json:"step,omitempty"`     // the highest step that a shard had reported
	Promoted int    `json:"promoted,omitempty"` // number of backups that became primaries
	Removed  int    `json:"removed,omitempty"`  // number of backups that were dropped
}

// FailoverOf returns the next decision for a state in which the replicas that lost selects have failed. It promotes the
// backup of each lost primary and removes each lost backup. A shard that has no surviving replica stays as it is. The
// result is nil if no shard changes.
func (s *State) FailoverOf(f Failure, lost func(shard int, on Server) bool) *Decision {
	d := &Decision{N: s.N + 1, Kind: Failover, Timeline: s.Timeline, Epochs: slices.Clone(s.Epochs), Failure: &f}
	owners, backups, changed := make([]Server, len(s.Owners)), make([]Server, len(s.Owners)), false
	for k := range owners {
		b, has := s.Backup(k)
		switch owners[k] = s.Owner(k); {
		case !has:
		case lost(k, owners[k]) == lost(k, b):
			backups[k] = b
		case lost(k, b):
			changed = true
		default:
			owners[k], d.Epochs[k], changed = b, d.N, true
		}
	}
	if !changed {
		return nil
	}
	d.Placement = PlaceWithBackups(owners, backups)
	return d
}

// checkFailure validates the fields of a Failover that do not depend on the state.
func (d *Decision) checkFailure() error {
	if d.Kind == Failover && (d.Failure == nil || len(d.Owners) == 0) {
		return errors.New("a failover decision names no failure or no servers")
	}
	return nil
}

// Check returns an error if d is a Failover that cannot follow s, such as one that promotes a server that is not the
// shard's backup. [State.Apply] and [DecodeRecord] refuse such a decision.
func (s *State) Check(d *Decision) error {
	if d.Kind != Failover {
		return nil
	}
	if err := d.check(); err != nil {
		return err
	}
	if d.Timeline != s.Timeline || len(d.Owners) != len(s.Owners) {
		return fmt.Errorf("a failover of %d shards in timeline %d follows %d shards in timeline %d", len(d.Owners), d.Timeline, len(s.Owners), s.Timeline)
	}
	if d.IsHandover() {
		return s.checkHandover(d)
	}
	for k := range d.Owners {
		old, had := s.Backup(k)
		b, has := d.Backup(k)
		epoch := s.Epochs[k]
		if d.Owner(k) != s.Owner(k) {
			if epoch = d.N; !had || d.Owner(k) != old {
				return fmt.Errorf("a failover promotes %.64s, which is not the backup of shard %d", d.Owner(k).Node, k)
			}
		}
		if has && (!had || b != old) {
			return fmt.Errorf("a failover starts a backup of shard %d, which only a new timeline or a handover can do", k)
		}
		if d.Epochs[k] != epoch {
			return fmt.Errorf("a failover gives shard %d epoch %d instead of %d", k, d.Epochs[k], epoch)
		}
	}
	return nil
}

// failOver installs the placement and the epochs of a valid Failover, and counts it.
func (s *State) failOver(d *Decision) {
	s.leaveHome()
	if d.IsHandover() {
		s.handOver(d)
		return
	}
	past := &PastFailover{Failure: *d.Failure, Decision: d.N, Timeline: d.Timeline, Step: d.Step}
	for k := range d.Owners {
		_, had := s.Backup(k)
		if _, has := d.Backup(k); d.Epochs[k] != s.Epochs[k] {
			past.Promoted++
		} else if had && !has {
			past.Removed++
		}
	}
	s.Epochs, s.Placement, s.LastFailover = d.Epochs, d.Placement, past
	s.Failovers++
}

// catchUpFailovers gives s the placement and the epochs of to, a later state of the same timeline. If any failover lies
// between the two states, it calls act with one Failover that stands for all of them.
func (s *State) catchUpFailovers(to *State, act func(*Decision)) {
	if to.Failovers == s.Failovers || to.LastFailover == nil {
		return
	}
	s.Epochs, s.Placement, s.Failovers, s.LastFailover = to.Epochs, to.Placement, to.Failovers, to.LastFailover
	s.LastHandover = to.LastHandover
	act(&Decision{Kind: Failover, Timeline: to.Timeline, Step: to.LastFailover.Step, Epochs: to.Epochs, Placement: to.Placement, Failure: &to.LastFailover.Failure})
}

// BackupBytes returns the most bytes that backups add to the size that [Most] reports. The latest decision may then be
// a Failover, which repeats the placement and the epochs.
func BackupBytes(shards int) int {
	r := largest(0, shards, 0, false)
	without := len(r.Encode())
	r.Backups = r.Owners
	r.Failovers, r.LastFailover = 1e6, &PastFailover{Failure{fmt.Sprintf("%064d", 0), Restarted, 1e9}, 1e12, 1e6, 1e6, shards, shards}
	r.Last = &Decision{N: 1, Kind: Failover, Epochs: r.Epochs, Placement: r.Placement, Failure: &r.LastFailover.Failure}
	return len(r.Encode()) - without
}
