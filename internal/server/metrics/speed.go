package metrics

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"time"
)

// speed measures a job's steps per second. It ignores the initial jump in the step when a run resumes or is observed
// late. The zero value is ready to use.
type speed struct {
	timeline uint64
	marks    []mark // one for each observed change of the step; the first may be a jump
}

type mark struct {
	at   time.Time
	step uint64
}

// speedOver is the window over which the step rate is averaged. It is extended if it contains fewer than two
// observations.
const speedOver = 2 * time.Second

// at records the job's current step and returns its steps per second. It returns 0 until the step has changed twice,
// and when the step has not changed for much longer than usual.
func (s *speed) at(now time.Time, timeline, step uint64) float64 {
	if n := len(s.marks); n == 0 || timeline != s.timeline || step < s.marks[n-1].step {
		s.timeline, s.marks = timeline, []mark{{step: step}} // the starting point, without a time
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

// lastLine returns the running time and the step in the last valid line of a metrics file, or zeros if there is none.
func lastLine(name string) (at time.Duration, step uint64) {
	f, err := os.Open(name)
	if err != nil {
		return 0, 0
	}
	defer f.Close() // only read
	const most = 64 << 10
	if end, err := f.Seek(0, io.SeekEnd); err == nil {
		f.Seek(max(0, end-most), io.SeekStart) // on failure, reading finds no line
	}
	b, err := io.ReadAll(io.LimitReader(f, most))
	if err != nil {
		return 0, 0
	}
	lines := bytes.Split(b, []byte{'\n'})
	for i := len(lines) - 1; i >= 0; i-- { // a crash may have truncated the last line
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

// LastStep returns the step of the last metric in the metrics file in dir, or 0 if there is none.
func LastStep(dir string) uint64 {
	_, step := lastLine(filepath.Join(dir, MetricsFile))
	return step
}
