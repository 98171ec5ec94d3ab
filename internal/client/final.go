package client

import (
	"context"
	"fmt"

	"tributary/internal/base/packed"
	"tributary/job/plan"
)

// FetchToBuffer is like [Worker.Fetch] for a worker whose Pull has reported the job's end. It puts the model into a
// buffer of format f, and returns that and the number of updates. The model overwrites a gradient that no shard needs
// any more, if there is one, and then takes no further memory.
func (w *Worker) FetchToBuffer(ctx context.Context, p *plan.Pipeline, f *packed.Format) (MappedVector, uint64, error) {
	x := w.handOut(f, nil, func(b *buffers) *buffer { return b.forModel(nil, f, w.ses.led.SavedSteps()) })
	end, err := w.fetchInto(ctx, p, x.Vector)
	if err != nil {
		return x, 0, err
	}
	return x, end.Step, nil
}

// fetchedModel is a model that several seats copy.
type fetchedModel struct {
	values packed.Vector
	*Snapshot
}

// FetchToBuffer is [Worker.FetchToBuffer]. Seats that call it at once share one download.
func (s *Seat) FetchToBuffer(ctx context.Context, p *plan.Pipeline, f *packed.Format) (MappedVector, uint64, error) {
	end, err := readOnce(ctx, s, vectorLane, fmt.Sprint("model, packed: ", f != nil), func(ctx context.Context) (m fetchedModel, err error) {
		m.values = s.w.unmapped(f).Vector
		m.Snapshot, err = s.w.fetchInto(ctx, p, m.values)
		return m, err
	})
	if err != nil {
		return MappedVector{}, 0, err
	}
	x := s.w.handOut(f, s, func(b *buffers) *buffer { return b.forModel(s.state, f, s.w.ses.led.SavedSteps()) })
	copy(x.Bytes(), end.values.Bytes())
	return x, end.Step, nil
}
