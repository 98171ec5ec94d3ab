package faults

import (
	"fmt"
	"strings"

	"tributary/comm/wire"
)

const (
	fnvOffset = 14695981039346656037
	fnvPrime  = 1099511628211
)

func (w *world) mix(x uint64) { w.hash = (w.hash ^ x) * fnvPrime }

func (w *world) mixString(s string) {
	for i := range len(s) {
		w.mix(uint64(s[i]))
	}
}

// log adds an event to the trace and to the trace's hash. The argument facts holds numbers that describe the event. The
// hash is computed from the raw values, so a line of text is formatted only if w.trace is set.
func (w *world) log(who, what string, facts ...uint64) {
	w.mix(uint64(w.now))
	w.mixString(who)
	w.mixString(what)
	for _, f := range facts {
		w.mix(f)
	}
	if w.trace != nil {
		w.printf("%s: %s %s", who, what, strings.Trim(fmt.Sprint(facts), "[]"))
	}
}

// logMessage is like log, for the arrival of a message.
func (w *world) logMessage(from, to string, m *wire.Message) {
	w.mix(uint64(w.now))
	w.mixString(from)
	w.mixString(to)
	for _, f := range [...]uint64{uint64(m.Kind), uint64(m.Shard), uint64(m.Rank), m.Step, uint64(m.Chunk), m.Timeline, m.View, uint64(m.Code), m.Seq, uint64(m.CRC)} {
		w.mix(f)
	}
	if w.trace != nil {
		w.printf("%s → %s: %s", from, to, describe(&m.Header))
	}
}

func (w *world) printf(format string, args ...any) {
	if w.trace != nil {
		fmt.Fprintf(w.trace, "%12s  %s\n", fmt.Sprintf("%.3fs", w.now.Seconds()), fmt.Sprintf(format, args...))
	}
}

// fail records the first violated guarantee, which ends the simulated run.
func (w *world) fail(format string, args ...any) {
	if w.fault == "" {
		w.fault = fmt.Sprintf(format, args...)
		w.log("BROKEN", w.fault)
	}
}

var levelNames = [...]string{wire.LevelStaged: "staged", wire.LevelApplied: "applied", wire.LevelReplicated: "replicated", wire.LevelDurable: "durable"}

// describe formats the fields that distinguish messages of the same kind, on one line.
func describe(h *wire.Header) string {
	var b strings.Builder
	b.WriteString(wire.Uses[h.Kind].Name)
	add := func(format string, args ...any) { fmt.Fprintf(&b, " "+format, args...) }
	switch h.Kind {
	case wire.Push, wire.Ack:
		add("rank %d step %d chunk %d", h.Rank, h.Step, h.Chunk)
	case wire.Pull, wire.Params, wire.Preview, wire.Confirm, wire.Matched, wire.AskValues, wire.Sent, wire.Waiting, wire.AskDelta, wire.Delta:
		add("chunk %d version %d", h.Chunk, int64(h.Step)) // −1 means the latest version.
	case wire.AskPush, wire.Arrived, wire.Where, wire.Here, wire.Staged, wire.State, wire.AskState, wire.OfferState:
		add("rank %d step %d", h.Rank, h.Step)
	case wire.Peer, wire.AskPeer, wire.SentPeer:
		add("node %d round %d from %d, probe %d, relay %d", h.Rank, h.Step, h.At, h.Seq, h.Shard)
	case wire.AskStatePiece, wire.StatePiece:
		add("rank %d step %d part %d from %d, probe %d", h.Rank, h.Step, h.Chunk, h.At, h.Seq)
	case wire.Partial, wire.AskPartial, wire.SentPartial:
		add("step %d pass %d from %d", h.Step, h.Pass, h.At)
	case wire.Lookup, wire.Found:
		add("version %d, request %d, attempt %d, probe %d", int64(h.Step), h.Seq%1000, h.At, h.Probe)
	case wire.Report:
		add("versions %d to %d", h.Lo, h.Hi)
	case wire.Hold, wire.Held, wire.Saved:
		add("step %d", int64(h.Step))
	case wire.Input, wire.Received:
		add("of shard %d: frame %d, transmission %d", h.Shard, h.Seq, h.At)
	case wire.News, wire.AskNews:
		add("%d", h.Seq)
	}
	switch {
	case h.Code != wire.OK:
		add("refused: %v", h.Code)
	case h.Kind == wire.Ack:
		add("%s", levelNames[h.Level])
	}
	add("(timeline %d, view %d", h.Timeline, h.View)
	if h.Epoch != 0 {
		b.WriteString(fmt.Sprintf(", epoch %d", h.Epoch))
	}
	if h.Incarnation != 0 {
		b.WriteString(fmt.Sprintf(", incarnation %d", h.Incarnation))
	}
	b.WriteString(")")
	return b.String()
}
