package bench

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"
)

// sample is one measurement of a group of processes, with its time.
type sample struct {
	at time.Duration
	n  int
}

// procWatch periodically samples the total memory or CPU time of a group of processes. It works only on Linux.
type procWatch struct {
	of    func(pid int) int // reads one process's value; returns 0 if the process has exited, or outside Linux
	start time.Time
	stop  chan struct{}
	work  sync.WaitGroup
	all   []sample // belongs to the sampling goroutine until procWatch.end is called
}

func (m *procWatch) begin(pids []int) {
	m.start, m.stop = time.Now(), make(chan struct{})
	m.work.Go(func() {
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for more := true; more; {
			select {
			case <-m.stop:
				more = false // One last sample follows.
			case <-tick.C:
			}
			s := sample{at: time.Since(m.start)}
			for _, pid := range pids {
				s.n += m.of(pid)
			}
			if s.n > 0 {
				m.all = append(m.all, s)
			}
		}
	})
}

func (m *procWatch) end() []sample {
	if m.stop != nil {
		close(m.stop)
		m.work.Wait()
	}
	return m.all
}

// grown returns how much a counter such as CPU time rose between two times. The sampled values must never decrease. It
// interpolates linearly between samples. ok is false if the samples do not cover the whole period.
func (m *procWatch) grown(from, to time.Time) (n float64, ok bool) {
	at := func(t time.Time) (float64, bool) {
		for i, b := range m.all {
			if i > 0 && b.at >= t.Sub(m.start) {
				a := m.all[i-1]
				part := float64(t.Sub(m.start)-a.at) / float64(b.at-a.at)
				return float64(a.n) + part*float64(b.n-a.n), part >= 0
			}
		}
		return 0, false
	}
	a, okA := at(from)
	b, okB := at(to)
	return b - a, okA && okB
}

// resident returns the resident memory of a process in MB.
func resident(pid int) int {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); len(f) == 3 && f[0] == "VmRSS:" {
			kb, err := strconv.Atoi(f[1])
			if err != nil {
				return 0
			}
			return kb * 1024 / 1e6
		}
	}
	return 0
}

// worked returns the CPU time of a process in milliseconds.
func worked(pid int) int {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0
	}
	f := strings.Fields(string(b[strings.LastIndexByte(string(b), ')')+1:])) // Skip the name in parentheses, which may contain spaces.
	if len(f) < 13 {
		return 0
	}
	user, err := strconv.Atoi(f[11])
	if err != nil {
		return 0
	}
	system, err := strconv.Atoi(f[12])
	if err != nil {
		return 0
	}
	return 10 * (user + system) // Linux always reports these times in hundredths of a second.
}
