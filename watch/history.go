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

// Bounds of a history, whatever a job reports and however long it runs.
const (
	MaxCurves = 8
	MaxEvents = 256
	maxName   = 64  // bytes of a curve's name
	maxText   = 512 // bytes of an event's text
)

// History is what became of a job so far: curves by name (loss, accuracy,
// steps_per_second and what workers report) and the newest events. It is bounded, and
// answers what is new since it was last asked. The zero value is empty.
type History struct {
	timeline uint64
	changes  uint64
	curves   map[string]*curve
	events   []Event
}

// Mark says what the asker has already; the zero value stands for nothing.
type Mark struct {
	Source  uint64 `json:"source"` // names the history that answered: another one begins anew
	Changes uint64 `json:"changes"`
}

// News is what is new in a history.
type News struct {
	Next    Mark    `json:"next"`    // to ask with next time
	Whole   bool    `json:"whole"`   // forget all you had: this is everything
	Patches []Patch `json:"patches"` // by name of the curve
	Events  []Event `json:"events"`  // the oldest first
}

// Patch is the one message about a curve: all it has from step From on is replaced by
// Stretches, each as wide as Width. To begin, to catch up, and to go back after a
// rollback are the same.
type Patch struct {
	Curve     string    `json:"curve"`
	From      uint64    `json:"from"`
	Width     uint64    `json:"width"`
	Stretches []Stretch `json:"stretches"`
}

// Add takes the value that a figure had at a step, t seconds after the job began. The
// first one of a new timeline, which begins at a checkpoint, ends all curves there.
// What is not finite is left out, as are long names and more than [MaxCurves].
func (h *History) Add(name string, timeline, step uint64, t, x float64) {
	if !finite(x) || !finite(t) || timeline < h.timeline || len(name) > maxName {
		return
	}
	h.changes++
	if timeline > h.timeline {
		h.timeline = timeline
		for _, c := range h.curves {
			c.cutFrom(step, h.changes)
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

// Note takes an event. When there are too many the oldest checkpoint goes first, for
// that is what most of them are.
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

// Since is what is new after a mark of this history, which source names.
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
	return n
}

// Clone returns a copy that shares nothing.
func (h *History) Clone() *History {
	c := *h
	c.curves, c.events = maps.Clone(h.curves), slices.Clone(h.events)
	for name, old := range h.curves {
		one := *old
		one.Stretches = slices.Clone(old.Stretches)
		c.curves[name] = &one
	}
	return &c
}

// stored is a history as it is kept.
type stored struct {
	Timeline uint64            `json:"timeline"`
	Curves   map[string]*curve `json:"curves"`
	Events   []Event           `json:"events"`
}

// MaxStored bounds what [History.Encode] returns.
const MaxStored = 64 << 10

// Encode returns the history in at most [MaxStored] bytes: its widest curves are joined,
// and its oldest events dropped, until it fits. The history itself stays as it is.
func (h *History) Encode() ([]byte, error) {
	h = h.Clone()
	s := stored{Timeline: h.timeline, Curves: h.curves, Events: h.events}
	for {
		var b bytes.Buffer
		z := gzip.NewWriter(&b)
		if err := errors.Join(json.NewEncoder(z).Encode(&s), z.Close()); err != nil {
			return nil, fmt.Errorf("history: %w", err)
		}
		if b.Len() <= MaxStored {
			return b.Bytes(), nil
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

// DecodeHistory reads what Encode wrote, in memory that is bounded whatever b holds.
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
			return nil, fmt.Errorf("history: curve %q is none", name)
		}
		for i := range c.Stretches {
			c.Stretches[i].change = 1
		}
	}
	for _, e := range s.Events {
		h.Note(e)
	}
	return h, nil
}

// Seconds is when its newest value came.
func (h *History) Seconds() (t float64) {
	for _, c := range h.curves {
		if n := len(c.Stretches); n > 0 {
			t = max(t, c.Stretches[n-1].T)
		}
	}
	return t
}
