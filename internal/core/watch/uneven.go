package watch

import "fmt"

// Uneven reports that the job loses over a quarter of its speed, because all workers wait for one with more ranks.
type Uneven struct {
	Worker  string  `json:"worker"`  // a worker with the most ranks
	Serves  int     `json:"serves"`  // the number of its ranks
	Ranks   int     `json:"ranks"`   // of the job
	Workers int     `json:"workers"` // that serve any
	Cost    float64 `json:"cost"`    // the fraction of the speed that is lost if all ranks take equally long
	Bundled bool    `json:"bundled,omitempty"`
}

// UnevenVerdict warns if uneven ranks slow the job down, and reports whether it does.
func (s *Status) UnevenVerdict() (v Verdict, warns bool) {
	u := s.Uneven
	if u == nil {
		return Verdict{Level: Fine}, false
	}
	v.Level = Late
	v.Text = fmt.Sprintf("Uneven ranks cost up to %.0f %% of the speed: %d workers share %d ranks, and %s serves %d",
		100*u.Cost, u.Workers, u.Ranks, u.Worker, u.Serves)
	v.Hint = "Start a spare worker, or give a new job more ranks, in bundles (bundle). " +
		"Or set on_loss: shrink, so that steps leave out the ranks of a lost worker; that changes the result."
	if u.Bundled {
		v.Hint = "Start a spare worker, or give a new job more ranks and a larger bundle."
	}
	return v, true
}
