package client

import (
	"tributary/comm/wire"
	"tributary/internal/core/protocol"
)

// warnOfExcess warns the application, once, if the coordinator's message m says that the job's states exceed the
// capacity of a server.
func (w *Worker) warnOfExcess(m *wire.Message) {
	if m.Kind == wire.News && m.Excess != "" && !w.warnedOfExcess {
		w.warnedOfExcess = true
		w.warn(m.Excess, protocol.ExcessHint)
	}
}
