package web

import (
	"maps"
	"slices"

	"tributary/internal/core/watch"
)

// place lists the IDs of the shards on one server: those whose primary it is (Owns), those whose backup it is
// (Backups), and those whose file of the latest checkpoint it stores (Holds).
type place struct {
	Name    string `json:"name"`
	Owns    []int  `json:"owns,omitempty"`
	Backups []int  `json:"backups,omitempty"`
	Holds   []int  `json:"holds,omitempty"`
}

// placesOf lists the shards of as many servers as a page shows. It returns nil for a finished job or a single server.
func placesOf(s *watch.Status) (places []*place) {
	by := map[string]*place{}
	at := func(name string) *place {
		if by[name] == nil {
			by[name] = &place{Name: name}
		}
		return by[name]
	}
	at(s.Coordinator)
	for _, x := range s.Shards {
		at(x.Node).Owns = append(at(x.Node).Owns, x.ID)
		at(x.Backup).Backups = append(at(x.Backup).Backups, x.ID)
		for _, name := range x.Holders {
			at(name).Holds = append(at(name).Holds, x.ID)
		}
	}
	if delete(by, ""); len(by) < 2 || s.State == watch.Finished { // The servers of a finished job are idle and send no reports.
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(by))[:min(len(by), shown)] {
		places = append(places, by[name])
	}
	return places
}
