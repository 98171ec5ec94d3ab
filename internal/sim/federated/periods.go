package federated

import (
	"slices"

	"tributary/job"
)

// A period is a stretch of a run's rounds with the same settings and the same clients. A resume that changes either
// begins a new one.
type period struct {
	After  uint64       `json:"after"` // the number of rounds before the period
	Spec   *job.Spec    `json:"spec"`
	Absent map[int]bool `json:"absent,omitempty"` // the clients that neither train nor evaluate
}

// present returns the job as if it had only the clients that are not absent, for the sizes of its samples.
func (p period) present() *job.Spec {
	s := *p.Spec
	s.Federated.Clients -= len(p.Absent)
	return &s
}

// clients lists the clients that are not absent.
func (p period) clients() (all []int) {
	for client := range p.Spec.Federated.Clients {
		if !p.Absent[client] {
			all = append(all, client)
		}
	}
	return all
}

// periods is the history of a run, oldest first. It is never empty, and only its last period may have no round yet.
type periods []period

func (ps periods) last() period { return ps[len(ps)-1] }

// then returns the history that continues with p.
func (ps periods) then(p period) periods {
	earlier := slices.DeleteFunc(slices.Clone(ps), func(old period) bool { return old.After == p.After })
	return append(earlier, p)
}
