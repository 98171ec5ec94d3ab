package host

import (
	"slices"

	"tributary/comm/wire"
	"tributary/internal/server/roster"
)

// A stopped or halted job goes idle when its coordinator announces that in a final heartbeat (a beacon). Its components
// then neither tick nor send until one of them gets a request. That component's first message wakes all others.

// Idle reports whether the job is stopped or halted and has gone idle. Its shards then need no ticks.
func (h *Host) Idle() bool { return h.idle }

// observeBeacon enters or leaves the idle state as the coordinator's message m indicates. The decisions in m must
// already be applied.
func (h *Host) observeBeacon(m *wire.Message) {
	if going, ok := wire.GoingIdleOf(&m.Header); !ok || going.Decision != h.led.N || !roster.MayIdle(&h.led.State) {
		h.endIdle()
	} else if !h.idle {
		h.idle, h.idleAt = true, h.now
	}
}

func (h *Host) endIdle() {
	if h.idle {
		h.idle, h.wokeAt, h.said = false, h.now, roster.Beat{}
	}
}

// noticeFiles starts an audit if the folder of a sleeping job has changed.
func (h *Host) noticeFiles(files roster.Files) {
	if h.listed && h.Asleep() && !slices.Equal(files, h.files) {
		h.audit()
	}
}
