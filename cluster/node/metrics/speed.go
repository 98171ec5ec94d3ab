package metrics

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"time"
)

// speed measures how fast a job makes steps. What it skips, because it resumes a run
// or hears late of one that goes on, counts for nothing. The zero value is ready.
type speed struct {
	timeline uint64
	marks    []mark // one for each change that was seen; the first one may be a skip
}

type mark struct {
	at   time.Time
	step uint64
}

// speedOver is the time over which steps are averaged, or longer if there are fewer
// than two in it.
const speedOver = 2 * time.Second

// at takes note of the step that the job is at and returns steps per second: 0 before
// two changes, and when there is none for much longer than between the last ones.
func (s *speed) at(now time.Time, timeline, step uint64) float64 {
	if n := len(s.marks); n == 0 || timeline != s.timeline || step < s.marks[n-1].step {
		s.timeline, s.marks = timeline, []mark{{step: step}} // where it begins, at no time
		return 0
	} else if step != s.marks[n-1].step {
		if s.marks[0].at.IsZero() {
			s.marks = s.marks[1:]
		}
		s.marks = append(s.marks, mark{now, step})
	}
	for len(s.marks) > 2 && now.Sub(s.marks[0].at) > speedOver {
		s.marks = s.marks[1:]
	}
	first, last := s.marks[0], s.marks[len(s.marks)-1]
	took := last.at.Sub(first.at)
	if took <= 0 || now.Sub(last.at) > max(speedOver, 3*took/time.Duration(len(s.marks)-1)) {
		return 0
	}
	return float64(last.step-first.step) / took.Seconds()
}

// lastLine is when the last line of a metrics file was written, so that the next one goes
// on from there, and of which step; 0 if there is none.
func lastLine(name string) (at time.Duration, step uint64) {
	f, err := os.Open(name)
	if err != nil {
		return 0, 0
	}
	defer f.Close() // only read
	const most = 64 << 10
	if end, err := f.Seek(0, io.SeekEnd); err == nil {
		f.Seek(max(0, end-most), io.SeekStart) // fails as little
	}
	b, err := io.ReadAll(io.LimitReader(f, most))
	if err != nil {
		return 0, 0
	}
	lines := bytes.Split(b, []byte{'\n'})
	for i := len(lines) - 1; i >= 0; i-- { // the last one may have been cut off by a crash
		var line struct {
			T    float64
			Step uint64
		}
		if json.Unmarshal(lines[i], &line) == nil {
			return time.Duration(line.T * float64(time.Second)), line.Step
		}
	}
	return 0, 0
}

// LastStep is the step of the last metric that was written in dir; 0 if there is none.
func LastStep(dir string) uint64 {
	_, step := lastLine(filepath.Join(dir, MetricsFile))
	return step
}
