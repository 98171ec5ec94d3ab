package mirror

import (
	"cmp"
	"encoding/json"
	"slices"
)

// holdersWanted is the number of disks that have an entry, if the job has as many. A run survives the loss of at most two
// machines.
const holdersWanted = 3

// status is what a process tells all others.
type status struct {
	ID      string           `json:"id"`
	Disk    string           `json:"disk"`
	Machine string           `json:"machine"`
	Hello   bool             `json:"hello,omitempty"`  // It asks for the status of the others.
	Silent  bool             `json:"silent,omitempty"` // It sends no further status.
	Note    json.RawMessage  `json:"note,omitempty"`
	Holds   []Entry          `json:"holds,omitempty"`
	Failed  map[int64]string `json:"failed,omitempty"` // why it has given up some stamps
}

// view has the status of this process, and then those of the live others.
type view []status

// entries returns all entries that some disk has, newest first.
func (v view) entries() (all []Entry) {
	for _, s := range v {
		all = append(all, s.Holds...)
	}
	slices.SortFunc(all, newestFirst)
	return slices.Compact(all)
}

// holders returns the processes whose disk has an entry.
func (v view) holders(e Entry) view {
	return slices.DeleteFunc(slices.Clone(v), func(s status) bool { return !slices.Contains(s.Holds, e) })
}

// isAgent reports whether this process makes the copies for its disk.
func (v view) isAgent() bool {
	return !slices.ContainsFunc(v, func(s status) bool { return s.Disk == v[0].Disk && s.ID < v[0].ID })
}

// owing returns the disks that have yet to copy an entry. It prefers those of machines that lack it.
func (v view) owing(e Entry) (disks []string) {
	holding, settled, machines := map[string]bool{}, map[string]bool{}, map[string]int{}
	for _, s := range v {
		if slices.Contains(s.Holds, e) {
			holding[s.Disk], settled[s.Disk], machines[s.Machine] = true, true, 1
		} else if s.Failed[e.Stamp] != "" {
			settled[s.Disk] = true
		}
	}
	for len(holding) > 0 && (e.Everywhere || len(holding)+len(disks) < holdersWanted) {
		others := slices.DeleteFunc(slices.Clone(v), func(s status) bool { return settled[s.Disk] })
		if len(others) == 0 {
			break
		}
		next := slices.MinFunc(others, func(a, b status) int {
			return cmp.Or(cmp.Compare(machines[a.Machine], machines[b.Machine]), cmp.Compare(a.Disk, b.Disk))
		})
		disks, settled[next.Disk], machines[next.Machine] = append(disks, next.Disk), true, 1
	}
	return disks
}

// due returns the next entry that this process has to copy. Only the newest entry of each name is copied unasked.
func (v view) due() (Entry, bool) {
	seen := map[string]bool{}
	for _, e := range v.entries() {
		if !seen[e.Name] && v.isAgent() && slices.Contains(v.owing(e), v[0].Disk) {
			return e, true
		}
		seen[e.Name] = true
	}
	return Entry{}, false
}
