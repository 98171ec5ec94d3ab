package metrics

import "time"

// The bytes of a step are averaged over carriedMarks intervals, which each end with a step and last at least markEvery.
const (
	carriedMarks = 5
	markEvery    = 2 * time.Second
)

// carried measures the bytes of tensors that the job's servers exchange over TCP.
type carried struct {
	total carriedMark
	marks []carriedMark // the latest last
}

// carriedMark holds the counts since the recorder began.
type carriedMark struct {
	at                      time.Time
	steps, travelled, saved uint64
}

// stepped records that the job has made the given number of steps in all.
func (c *carried) stepped(now time.Time, steps uint64) {
	if n := len(c.marks); n > 0 && now.Sub(c.marks[n-1].at) < markEvery {
		return
	}
	c.total.at, c.total.steps = now, steps
	c.marks = append(c.marks[max(0, len(c.marks)-carriedMarks):], c.total)
}

// recent returns the bytes that have lately travelled in a step, and the share of the raw bytes that coding has saved.
// Both are 0 if it has saved nothing.
func (c *carried) recent() (stepBytes, saving float64) {
	if len(c.marks) < 2 {
		return 0, 0
	}
	from, to := c.marks[0], c.marks[len(c.marks)-1]
	travelled, saved := float64(to.travelled-from.travelled), float64(to.saved-from.saved)
	if saved == 0 {
		return 0, 0
	}
	return travelled / float64(to.steps-from.steps), saved / (travelled + saved)
}

// Carried records that tensors have travelled to and from a server in the given bytes, and how many coding has saved.
func (m *Recorder) Carried(travelled, saved uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.carried.total.travelled += travelled
	m.carried.total.saved += saved
}
