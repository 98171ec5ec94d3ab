package trace

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"tributary/comm/wire"
)

// Process is the log of one process.
type Process struct {
	Name   string
	Server bool
	Events []Event
}

// Read parses the events of a trace log. It ignores a last line that was truncated when its process was killed.
func Read(r io.Reader) ([]Event, error) {
	var all []Event
	for d := json.NewDecoder(r); ; {
		var e Event
		switch err := d.Decode(&e); {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return all, nil
		case err != nil:
			return nil, fmt.Errorf("trace: %w", err)
		}
		all = append(all, e)
	}
}

// legs lists the stages of a chunk's round trip from a worker to a shard and back, in order.
var legs = []string{"worker sends", "wire to the shard", "queue of the shard", "shard stages", "waits for other ranks", "shard updates",
	"shard sends", "wire to the worker", "queue of the worker", "worker takes in"}

// Leg holds the durations that all chunks spent in one stage of their round trip.
type Leg struct {
	Name string
	Took []int64 // nanoseconds, ascending
}

// At returns the given quantile of the leg's durations in nanoseconds, or 0 if there are none.
func (l *Leg) At(fraction float64) int64 {
	if len(l.Took) == 0 {
		return 0
	}
	return l.Took[min(len(l.Took)-1, int(fraction*float64(len(l.Took))))]
}

// Chrome writes the logs as one file in Chrome's trace event format, for ui.perfetto.dev or chrome://tracing. It has a
// row for each process's work, rows for transfers and waits, and an arrow along each chunk's path. Chrome returns the
// durations of each stage of that path.
func Chrome(w io.Writer, procs []Process) ([]Leg, error) {
	p := picture{out: bufio.NewWriter(w), took: map[string][]int64{}, sent: map[key]Event{}, came: map[key]Event{}, staged: map[key]Event{},
		updated: map[key]Event{}}
	p.first = first(procs)
	p.raw(`{"displayTimeUnit":"ms","traceEvents":[`)
	for pid, proc := range procs {
		p.emit(map[string]any{"ph": "M", "name": "process_name", "pid": pid + 1, "args": map[string]any{"name": proc.Name}})
		slices.SortStableFunc(proc.Events, func(a, b Event) int { return cmp.Compare(a.At, b.At) })
	}
	p.emit(map[string]any{"ph": "M", "name": "process_name", "pid": 0, "args": map[string]any{"name": "under way and waiting"}})
	// The first pass indexes the events, so that the second can find the start of each interval.
	for pass := range 2 {
		for pid, proc := range procs {
			for i := range proc.Events {
				if pass == 0 {
					p.note(pid, &proc, &proc.Events[i])
				} else {
					p.draw(pid, &proc, &proc.Events[i])
				}
			}
		}
	}
	p.raw("\n]}\n")
	p.err = errors.Join(p.err, p.out.Flush())
	var all []Leg
	for _, name := range legs {
		slices.Sort(p.took[name])
		all = append(all, Leg{name, p.took[name]})
	}
	return all, p.err
}

func first(procs []Process) int64 {
	at := int64(1<<63 - 1)
	for _, p := range procs {
		for i := range p.Events {
			at = min(at, p.Events[i].At)
		}
	}
	return at
}

// key identifies a chunk in transit. Its second field is the rank for a push and the receiving process for parameters;
// −1 means all.
type key struct {
	kind  wire.Kind
	who   int
	step  uint64
	chunk uint32
}

type picture struct {
	out   *bufio.Writer
	err   error
	first int64
	comma bool
	id    int
	took  map[string][]int64

	sent, came, staged, updated map[key]Event
}

func (p *picture) raw(text string) {
	if _, err := p.out.WriteString(text); p.err == nil {
		p.err = err
	}
}

func (p *picture) emit(event map[string]any) {
	b, err := json.Marshal(event)
	if p.err == nil {
		p.err = err
	}
	if p.comma {
		p.raw(",")
	}
	p.comma = true
	p.raw("\n" + string(b))
}

// us converts a timestamp to microseconds since the first event, the unit of the trace format.
func (p *picture) us(at int64) float64 { return float64(at-p.first) / 1e3 }

// keyOf returns the key under which e is indexed: pushes by rank, and parameters by the receiving process.
func keyOf(pid int, server bool, e *Event) key {
	switch {
	case e.Kind == wire.Push:
		return key{e.Kind, int(e.Rank), e.Step, e.Chunk}
	case server:
		return key{e.Kind, -1, e.Step, e.Chunk}
	}
	return key{e.Kind, pid, e.Step, e.Chunk}
}

func (p *picture) note(pid int, proc *Process, e *Event) {
	k := keyOf(pid, proc.Server, e)
	switch e.What {
	case Sent:
		p.sent[k] = *e
	case Arrived:
		p.came[k] = *e
	case Handled:
		if proc.Server {
			p.staged[k] = *e
			all := key{wire.Push, -1, e.Step, e.Chunk}
			if u, ok := p.updated[all]; !ok || u.At < e.At { // the last rank's push commits the step
				p.updated[all] = *e
			}
		}
	}
}

// draw emits the trace events for e and for the transfer or wait that preceded it.
func (p *picture) draw(pid int, proc *Process, e *Event) {
	k := keyOf(pid, proc.Server, e)
	label := fmt.Sprintf("rank %d, step %d, chunk %d", e.Rank, e.Step, e.Chunk)
	if e.Kind == wire.Params {
		label = fmt.Sprintf("parameters of step %d, chunk %d", e.Step, e.Chunk)
	}
	row := 0
	if proc.Server {
		row = int(e.Shard) + 1
	}
	slice := func(name string) {
		p.took[name] = append(p.took[name], e.Took)
		p.emit(map[string]any{"ph": "X", "name": name, "cat": "work", "pid": pid + 1, "tid": row, "ts": p.us(e.At), "dur": float64(e.Took) / 1e3,
			"args": map[string]any{"what": label, "bytes": e.Bytes}})
	}
	arrow := func(ph string, way key) {
		p.emit(map[string]any{"ph": ph, "name": "way of a chunk", "cat": "way", "bp": "e",
			"id": fmt.Sprintf("%d.%d.%d", way.who, way.step, way.chunk), "pid": pid + 1, "tid": row, "ts": p.us(e.At) + float64(e.Took)/2e3})
	}
	last := p.updated[key{wire.Push, -1, e.Step, e.Chunk}]
	switch {
	case e.What == Sent && !proc.Server:
		slice("worker sends")
		arrow("s", k)
	case e.What == Arrived && proc.Server:
		p.between("wire to the shard", label, p.sent[k], e.At)
	case e.What == Handled && proc.Server:
		p.between("queue of the shard", label, p.came[k], e.At)
		if last != *e {
			slice("shard stages")
			p.between("waits for other ranks", label, *e, last.At)
		} else {
			slice("shard updates")
		}
		arrow("t", k)
	case e.What == Sent:
		slice("shard sends")
	case e.What == Arrived:
		p.between("wire to the worker", label, p.sent[key{wire.Params, -1, e.Step, e.Chunk}], e.At)
	case e.What == Handled:
		p.between("queue of the worker", label, p.came[k], e.At)
		slice("worker takes in")
		arrow("f", key{wire.Push, int(last.Rank), e.Step, e.Chunk})
	}
}

// between emits the interval from the end of event from until the time to, and records its duration under name.
func (p *picture) between(name, label string, from Event, to int64) {
	begin := from.At + from.Took
	if from.What == "" {
		return // not in the log
	}
	p.took[name] = append(p.took[name], max(0, to-begin))
	if to <= begin {
		return // the receiver got the data while the sender was still sending
	}
	p.id++
	for _, end := range []struct {
		ph string
		at int64
	}{{"b", begin}, {"e", to}} {
		p.emit(map[string]any{"ph": end.ph, "name": name, "cat": name, "id": p.id, "pid": 0, "tid": 0, "ts": p.us(end.at),
			"args": map[string]any{"what": label}})
	}
}
