package node

import (
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/shard"
)

// answering answers each frame with its number, except the heads of inputs, whose numbers are odd.
type answering struct {
	machine[shard.Out]
	outs []shard.Out
}

func (a *answering) Handle(m *wire.Message, _ time.Duration) []shard.Out {
	a.outs = append(a.outs[:0], shard.Out{H: m.Header})
	return a.outs[:1-m.Seq%2]
}

func TestBackupAnswersWaitingFramesOnce(t *testing.T) {
	var s stream
	for last, want := range map[uint64]uint64{1: 0, 2: 2, 5: 4, 6: 6} {
		waiting := make(chan *wire.Message, last)
		for n := range last {
			waiting <- wire.NewMessage(wire.Header{Seq: n + 1}, nil, nil)
		}
		outs := s.receive(new(answering), <-waiting, waiting, 0)
		if len(waiting) > 0 || len(outs) != int(min(want, 1)) || want > 0 && outs[0].H.Seq != want {
			t.Errorf("%d frames: %d still wait, and the answers are %+v", last, len(waiting), outs)
		}
	}
}
