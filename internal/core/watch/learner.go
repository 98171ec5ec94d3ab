package watch

import "fmt"

// Learner is the status of a live learner: a worker that trains locally and synchronizes the model in fragments, as in
// DiLoCo. Rates are averages since it began to train.
type Learner struct {
	Name    string  `json:"name"`
	Tokens  float64 `json:"tokens_per_second"`
	Up      float64 `json:"sent_bytes_per_second"`
	Down    float64 `json:"received_bytes_per_second"`
	Counted float64 `json:"counted"` // fraction of its inner steps that contributed to the model
	Missed  uint64  `json:"missed_rounds"`
	Dropped uint64  `json:"dropped_updates"`  // updates that servers rejected as invalid
	Why     string  `json:"why,omitempty"`    // a sentence that explains why it missed the latest rounds
	Absent  bool    `json:"absent,omitempty"` // it has missed more than two passes over all fragments
}

// ByteRate formats a rate of x bytes per second for display, in kB/s or MB/s.
func ByteRate(x float64) string {
	if x >= 1e6 {
		return fmt.Sprintf("%.1f MB/s", x/1e6)
	}
	return fmt.Sprintf("%.3g kB/s", min(x/1e3, 999))
}

// absentee returns the explanation for the first absent learner, or "" if no learner is absent.
func (s *Status) absentee() string {
	for _, l := range s.Learners {
		if l.Absent {
			return l.Why
		}
	}
	return ""
}
