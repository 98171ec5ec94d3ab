package roster

import (
	"iter"
	"maps"
	"slices"

	"tributary/internal/core/ledger"
)

// index lists, by checkpoint and shard, the servers whose latest heartbeat has that file. Each list is sorted by name,
// and includes silent servers.
type index map[ledger.CheckpointID]map[int][]*Server

// update records that the files of s change from was to is.
func (x index) update(s *Server, was, is Files) {
	for p := range is.Changes(was) {
		if x[p.Cut] == nil {
			x[p.Cut] = map[int][]*Server{}
		}
		parts := x[p.Cut]
		i, had := slices.BinarySearchFunc(parts[p.Shard], s.Node, byName)
		switch {
		case !had:
			parts[p.Shard] = slices.Insert(parts[p.Shard], i, s)
		case is.Has(p): // Only its checksum has changed.
		case len(parts[p.Shard]) > 1:
			parts[p.Shard] = slices.Delete(parts[p.Shard], i, i+1)
		case len(parts) > 1:
			delete(parts, p.Shard)
		default:
			delete(x, p.Cut)
		}
	}
}

// Changes yields, in ascending order, the parts whose files were added, removed or replaced since the list was.
func (fs Files) Changes(was Files) iter.Seq[ledger.Part] {
	return func(yield func(ledger.Part) bool) {
		for is, was := fs, was; len(is)+len(was) > 0; {
			var changed ledger.Part
			switch {
			case len(was) == 0 || len(is) > 0 && compare(is[0], was[0].Part) < 0:
				changed, is = is[0].Part, is[1:]
			case len(is) == 0 || is[0].Part != was[0].Part:
				changed, was = was[0].Part, was[1:]
			case is[0].Seal != was[0].Seal:
				changed, is, was = is[0].Part, is[1:], was[1:]
			default:
				is, was = is[1:], was[1:]
				continue
			}
			if !yield(changed) {
				return
			}
		}
	}
}

// Checkpoints yields, in no particular order, the checkpoints of which any known server has a file.
func (r *Roster) Checkpoints() iter.Seq[ledger.CheckpointID] { return maps.Keys(r.holders) }

// PartsOf returns how many different parts of checkpoint id the known servers have.
func (r *Roster) PartsOf(id ledger.CheckpointID) int { return len(r.holders[id]) }
