package watch

import "fmt"

// Learner is a live learner of a job with fragments. Rates are means since it began to train.
type Learner struct {
	Name    string  `json:"name"`
	Tokens  float64 `json:"tokens_per_second"`
	Up      float64 `json:"sent_bytes_per_second"`
	Down    float64 `json:"received_bytes_per_second"`
	Counted float64 `json:"counted"` // share of its inner steps
	Missed  uint64  `json:"missed_rounds"`
	Dropped uint64  `json:"dropped_updates"`  // that servers refused as invalid
	Why     string  `json:"why,omitempty"`    // it has missed the last rounds, as a sentence
	Absent  bool    `json:"absent,omitempty"` // for more than two passes over all fragments
}

// ByteRate rounds bytes per second for people.
func ByteRate(x float64) string {
	if x >= 1e6 {
		return fmt.Sprintf("%.1f MB/s", x/1e6)
	}
	return fmt.Sprintf("%.3g kB/s", min(x/1e3, 999))
}

// absentee says why the first absent learner is; "" if none is.
func (s *Status) absentee() string {
	for _, l := range s.Learners {
		if l.Absent {
			return l.Why
		}
	}
	return ""
}
