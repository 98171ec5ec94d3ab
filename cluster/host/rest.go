package host

import (
	"slices"

	"tributary/cluster/roster"
	"tributary/comm/wire"
)

// A stopped or halted job rests when its coordinator says so in a last beacon. None of its parts ticks or sends anything
// then, until one of them is asked for something. The first message of that part wakes all others.

// Resting reports whether a stopped or halted job rests. Its shards need no ticks then.
func (h *Host) Resting() bool { return h.resting }

// hearBeacon starts or ends the rest, after the decisions in a message of the coordinator were applied.
func (h *Host) hearBeacon(m *wire.Message) {
	if m.Hi == 0 || m.Hi != h.led.N || !roster.MayRest(&h.led.State) {
		h.endRest()
	} else if !h.resting {
		h.resting, h.restedAt = true, h.now
	}
}

func (h *Host) endRest() {
	if h.resting {
		h.resting, h.wokeAt, h.said = false, h.now, roster.Beat{}
	}
}

// noticeFiles starts an audit if the folder of a sleeping job has changed.
func (h *Host) noticeFiles(files roster.Files) {
	if h.listed && h.Asleep() && !slices.Equal(files, h.files) {
		h.audit()
	}
}
