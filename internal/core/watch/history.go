package watch

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// These limits bound a history's size, regardless of what a job reports and how long it runs.
const (
	MaxCurves = 8
	MaxEvents = 256
	maxName   = 64  // bytes of a curve's name
	maxText   = 512 // bytes of an event's text
)

// History holds a job's metric curves by name (loss, accuracy, steps_per_second and those that workers report) and its
// latest events and federated rounds. Its size is bounded, and clients can poll it for changes with [History.Since].
// The zero value is empty.
type History struct {
	timeline uint64
	changes  uint64
	curves   map[string]*curve
	events   []Event
	rounds   Grid
}

// Mark is a client's cursor in a [History]: it identifies the changes that the client already has. The zero value
// requests everything.
type Mark struct {
	Source  uint64 `json:"source"` // identifies the history; a different history returns everything
	Changes uint64 `json:"changes"`
}

// News holds the changes of a [History] since a [Mark].
type News struct {
	Next    Mark     `json:"next"`             // the cursor for the next request
	Whole   bool     `json:"whole"`            // this is the complete history, and the client must discard its copy
	Patches []Patch  `json:"patches"`          // sorted by curve name
	Events  []Event  `json:"events"`           // the oldest first
	Rounds  []Column `json:"rounds,omitempty"` // the oldest first; see [Grid.Add]
}

// Patch updates a client's copy of a curve: everything from step From on is replaced by Stretches, each of which spans
// Width steps. The same message serves for the initial load, for catching up and for rollbacks.
type Patch struct {
	Curve     string    `json:"curve"`
	From      uint64    `json:"from"`
	Width     uint64    `json:"width"`
	Stretches []Stretch `json:"stretches"`
	Last      *float64  `json:"last,omitempty"` // the value at the curve's highest step, if that is known
}

// Add records the value x of the named metric at a step, t seconds after the job began. The first value of a new
// timeline, which starts at a checkpoint, truncates all curves at that step. Add ignores values that are not finite,
// names that are too long, and curves beyond [MaxCurves].
func (h *History) Add(name string, timeline, step uint64, t, x float64) {
	if !finite(x) || !finite(t) || timeline < h.timeline || len(name) > maxName {
		return
	}
	h.changes++
	if timeline > h.timeline {
		h.timeline = timeline
		for _, c := range h.curves {
			c.truncate(step, h.changes)
		}
	}
	c := h.curves[name]
	if c == nil {
		if len(h.curves) >= MaxCurves {
			return
		}
		if h.curves == nil {
			h.curves = map[string]*curve{}
		}
		c = &curve{Width: 1}
		h.curves[name] = c
	}
	c.add(step, t, x, h.changes, most(name))
}

// Names returns the names of the history's curves, sorted.
func (h *History) Names() []string { return slices.Sorted(maps.Keys(h.curves)) }

// Note appends an event. Beyond [MaxEvents] it drops the oldest checkpoint event, since those are the most common, or
// else the oldest event.
func (h *History) Note(e Event) {
	h.changes++
	e.change = h.changes
	if len(e.Text) > maxText {
		e.Text = strings.ToValidUTF8(e.Text[:maxText], "") + "…"
	}
	h.events = append(h.events, e)
	if len(h.events) > MaxEvents {
		i := slices.IndexFunc(h.events, func(e Event) bool { return e.Kind == Checkpoint })
		h.events = slices.Delete(h.events, max(i, 0), max(i, 0)+1)
	}
}

// Since returns the changes after the cursor m. source identifies this history; if m comes from another one, Since
// returns everything.
func (h *History) Since(m Mark, source uint64) News {
	n := News{Next: Mark{source, h.changes}, Patches: []Patch{}, Events: []Event{}}
	if m.Source != source || m.Changes > h.changes {
		m, n.Whole = Mark{}, true
	}
	for _, name := range slices.Sorted(maps.Keys(h.curves)) {
		if p, any := h.curves[name].since(m.Changes); any {
			p.Curve = name
			n.Patches = append(n.Patches, p)
		}
	}
	for _, e := range h.events {
		if e.change > m.Changes {
			n.Events = append(n.Events, e)
		}
	}
	n.Rounds = h.rounds.since(m.Changes)
	return n
}

// Clone returns a deep copy of h.
func (h *History) Clone() *History {
	c := *h
	c.curves, c.events = maps.Clone(h.curves), slices.Clone(h.events)
	c.rounds.Columns = slices.Clone(h.rounds.Columns)
	for name, old := range h.curves {
		one := *old
		one.Stretches = slices.Clone(old.Stretches)
		c.curves[name] = &one
	}
	return &c
}

// stored is the serialized form of a [History].
type stored struct {
	Timeline uint64            `json:"timeline"`
	Curves   map[string]*curve `json:"curves"`
	Events   []Event           `json:"events"`
	Rounds   []Column          `json:"rounds,omitempty"`
}

// MaxStored is the maximum size in bytes of the result of [History.Encode].
const MaxStored = 64 << 10

// Encode serializes the history into at most [MaxStored] bytes. It drops the oldest rounds, downsamples the longest
// curves and drops the oldest events until the result fits. It does not modify h.
func (h *History) Encode() ([]byte, error) {
	h = h.Clone()
	s := stored{Timeline: h.timeline, Curves: h.curves, Events: h.events, Rounds: h.rounds.Columns}
	for {
		var b bytes.Buffer
		z := gzip.NewWriter(&b)
		if err := errors.Join(json.NewEncoder(z).Encode(&s), z.Close()); err != nil {
			return nil, fmt.Errorf("history: %w", err)
		}
		if b.Len() <= MaxStored {
			return b.Bytes(), nil
		}
		if len(s.Rounds) > 0 {
			s.Rounds = s.Rounds[(len(s.Rounds)+1)/2:]
			continue
		}
		var longest *curve
		for _, c := range s.Curves {
			if longest == nil || len(c.Stretches) > len(longest.Stretches) {
				longest = c
			}
		}
		if longest != nil && len(longest.Stretches) > len(s.Events) {
			longest.join(0)
		} else {
			s.Events = s.Events[(len(s.Events)+1)/2:]
		}
	}
}

// DecodeHistory parses the output of [History.Encode]. Its memory use is bounded for any input.
func DecodeHistory(b []byte) (*History, error) {
	var s stored
	z, err := gzip.NewReader(bytes.NewReader(b))
	if err == nil {
		err = json.NewDecoder(io.LimitReader(z, 32*MaxStored)).Decode(&s)
	}
	if err != nil {
		return nil, fmt.Errorf("history: %w", err)
	}
	if len(s.Curves) > MaxCurves || len(s.Events) > MaxEvents {
		return nil, fmt.Errorf("history: %d curves, %d events", len(s.Curves), len(s.Events))
	}
	h := &History{timeline: s.Timeline, curves: s.Curves, changes: 1}
	for name, c := range s.Curves {
		if !c.valid() {
			return nil, fmt.Errorf("history: curve %q is malformed", name)
		}
		for i := range c.Stretches {
			c.Stretches[i].change = 1
		}
	}
	for _, e := range s.Events {
		h.Note(e)
	}
	for _, c := range s.Rounds {
		h.AddRound(c)
	}
	return h, nil
}

// Seconds returns the time of the newest value in any curve, in seconds since the job began.
func (h *History) Seconds() (t float64) {
	for _, c := range h.curves {
		if n := len(c.Stretches); n > 0 {
			t = max(t, c.Stretches[n-1].T)
		}
	}
	return t
}
