package faults

import (
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"tributary/comm/wire"
)

// measureKind is a column of the table that BenchmarkGrowth prints.
type measureKind int

const (
	tensors       measureKind = iota // pushes, pulls and their answers
	sums                             // Partial
	announcements                    // heartbeats of servers that say something new
	probes                           // questions of workers to shards, and the answers
	control                          // all other messages
	kilobytes                        // of all messages but tensors
	cpuMillis
	numMeasures
)

type usage [numMeasures]float64

// machineMeter is a [meter] for a cluster in which the server and the worker with one number share a machine.
type machineMeter struct {
	w        *world
	machines []usage
	timed    bool // Reading the CPU time is slow, so only benchmarks do it.
	charged  string
	since    time.Duration

	instant time.Duration
	arrived map[delivery]bool // at that instant
	said    map[[2]string]uint32
}

// delivery identifies a broadcast. The parts of a real server share one, and the simulation sends one to each.
type delivery struct {
	from, to string
	seq      uint64
	bytes    int
}

func (mm *machineMeter) usageOf(process string) *usage {
	number, _ := strconv.Atoi(process[strings.IndexByte(process, '-')+1:])
	return &mm.machines[number-1]
}

func (mm *machineMeter) charge(process string) (previous string) {
	previous = mm.charged
	if process == previous || !mm.timed {
		return previous
	}
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t) // Every kernel has this clock.
	now := time.Duration(t.Nano())
	if previous != "" {
		mm.usageOf(previous)[cpuMillis] += (now - mm.since).Seconds() * 1e3
	}
	mm.charged, mm.since = process, now
	return previous
}

func (mm *machineMeter) receive(process string, m *wire.Message) {
	if mm.instant != mm.w.now {
		mm.instant, mm.arrived = mm.w.now, map[delivery]bool{}
	}
	if d := (delivery{m.Worker, process, m.Seq, len(m.Tail)}); m.Kind == wire.News || m.Kind == wire.Serving {
		if mm.arrived[d] {
			return
		}
		mm.arrived[d] = true
	}
	kind, u := mm.classify(process, m), mm.usageOf(process)
	if u[kind]++; kind != tensors {
		u[kilobytes] += float64(len(wire.AppendHeader(nil, &m.Header))+len(m.Tail)) / 1e3
	}
}

func (mm *machineMeter) classify(process string, m *wire.Message) measureKind {
	switch m.Kind {
	case wire.Push, wire.Params, wire.Preview, wire.Confirm, wire.Pull, wire.Ack:
		if m.Probe == 0 && m.Code == wire.OK {
			return tensors
		}
		return probes
	case wire.AskPush, wire.Arrived, wire.Sent, wire.Where, wire.Here:
		return probes
	case wire.Waiting:
		if strings.HasPrefix(process, "worker") {
			return probes
		}
	case wire.Partial:
		return sums
	case wire.Serving:
		if pair, state := [2]string{m.Worker, process}, wire.Checksum(m.Tail); mm.said[pair] != state {
			mm.said[pair] = state
			return announcements
		}
	}
	return control
}

// cost is what one phase of a job has cost its machines.
type cost struct {
	phase         string
	took          time.Duration
	mean, busiest usage
}

// measure runs f, and returns its cost divided by n.
func (mm *machineMeter) measure(phase string, n int, f func()) cost {
	clear(mm.machines)
	began := mm.w.now
	mm.w.counts.Events = 0 // The limit of events applies to each phase.
	f()
	c := cost{phase: phase, took: (mm.w.now - began) / time.Duration(n)}
	for _, u := range mm.machines {
		for kind, x := range u {
			c.mean[kind] += x / float64(n*len(mm.machines))
			c.busiest[kind] = max(c.busiest[kind], x/float64(n))
		}
	}
	return c
}
