package client

import (
	"fmt"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
)

// sourceChecksum returns the checksum of x before stochastic rounding, so that shards can detect ranks that push
// identical gradients. It returns 0 for other encodings, where the payload's checksum serves that purpose.
func sourceChecksum(e wire.Encoding, x []float32) uint32 {
	if e != wire.Int8 && e != wire.Int4 {
		return 0
	}
	return wire.Checksum(wire.Bytes32(x))
}

// warnOfSameData warns the application, once, if the coordinator's message m says that two ranks read the same data.
func (w *Worker) warnOfSameData(m *wire.Message) {
	if m.Kind != wire.News || m.Same == "" || w.warnedOfSameData || w.ses.plan == nil {
		return
	}
	w.warnedOfSameData = true
	w.warn(protocol.SameDataWarning(m.Same, w.ses.learner != nil))
}

// warn passes a warning and its remedy to the application.
func (w *Worker) warn(text, hint string) {
	text = fmt.Sprintf("job %q: %s. %s", w.opts.Job, text, hint)
	if w.opts.OnWarning != nil {
		w.opts.OnWarning(text)
	} else {
		w.opts.Logger.Warn(text)
	}
}
