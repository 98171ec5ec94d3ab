package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"tributary/comm/wire"
)

// Halt halts the job, because the application has found a fault that no repetition of the step would remove. The worker
// must serve the rank. Halt ends the session, and returns an error that wraps [ErrHalted] and has the given reason.
func (w *Worker) Halt(ctx context.Context, rank int, why string) error {
	var err error
	cerr := w.call(ctx, func() {
		var outs []Out
		outs, err = w.ses.halt(rank, why, w.now())
		w.send(outs)
	})
	return errors.Join(cerr, err)
}

func (s *Session) halt(rank int, why string, now time.Duration) ([]Out, error) {
	s.beginCall(now)
	r := s.ranks.served[rank]
	if r == nil {
		return nil, fmt.Errorf("rank %d: %w", rank, ErrNotMine)
	}
	s.validator.haltJob(rank, r.next, wire.ErrBadShape, why)
	s.err = fmt.Errorf("%w: %s", ErrHalted, why)
	return s.outs, s.err
}

// haltError returns the error of a session whose job has halted. A shard reports a non-finite push to the worker and to
// the coordinator, so the halt may overtake the refusal. The worker gets the error of the refusal in either order.
func (s *Session) haltError() error {
	// Only that report and the worker's own reports begin with the worker's name.
	text, namesWorker := strings.CutPrefix(s.led.Reason, "worker "+s.cfg.Worker+": ")
	if namesWorker && len(s.pushes.flight.all) > 0 && !s.validator.hasReported() {
		return notFinite(text)
	}
	return fmt.Errorf("%w: %s", ErrHalted, s.led.Reason)
}
