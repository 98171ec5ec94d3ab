package client

import (
	"fmt"

	"tributary/comm/wire"
	"tributary/protocol"
)

// sourceChecksum returns the checksum of numbers that an encoding rounds at random, so that shards
// can find ranks that push the same. It is 0 for other encodings, whose own checksum does that.
func sourceChecksum(e wire.Encoding, x []float32) uint32 {
	if e != wire.Int8 && e != wire.Int4 {
		return 0
	}
	return wire.Checksum(wire.Bytes32(x))
}

// warnOfSameData passes on, once, the coordinator's finding that two ranks read the same data.
func (w *Worker) warnOfSameData(m *wire.Message) {
	if m.Kind != wire.News || m.Same == "" || w.warnedOfSameData || w.ses.plan == nil {
		return
	}
	w.warnedOfSameData = true
	text, hint := protocol.SameDataWarning(m.Same, w.ses.learner != nil)
	text = fmt.Sprintf("job %q: %s. %s", w.opts.Job, text, hint)
	if w.opts.OnWarning != nil {
		w.opts.OnWarning(text)
	} else {
		w.opts.Logger.Warn(text)
	}
}
