package training

import (
	"context"

	"tributary/internal/client"
)

// prefixLen returns the chunk length if the parent may push the start of an unfinished gradient, and otherwise 0.
func (s *ruleState) prefixLen() int {
	if p := s.worker.Plan(); p.Prefixes && !s.rule.Derives && (s.rule.Phases == 1 || s.copies) && len(s.rivals) == 0 {
		return p.Layout.ChunkLen
	}
	return 0
}

// prefixRequest describes the part of a gradient that is computed so far.
type prefixRequest struct {
	gradient
	Ready int `json:"ready"` // the number of values at the start of the rank's buffer that are final
}

// pushPrefix sends the start of a gradient while the parent computes the rest. The parent expects no reply, so errors
// are only logged here. The final push of the rank reports the same errors.
func (l *loop) pushPrefix(ctx context.Context, q *prefixRequest) error {
	if l.rules.prefixLen() == 0 {
		return nil
	}
	grad := l.takeGradient(q.Rank)
	c := client.Contribution{Rank: q.Rank, Step: l.now.Step, Version: l.now.Version, Grad: grad.Float32s(), Packed: grad,
		Examples: float64(q.Examples), Rates: q.Rates, Overrides: q.Overrides, State: q.State}
	if err := l.steps.PushPrefix(ctx, c, q.Ready); err != nil {
		l.Logger.Debug("the prefix is not sent", "err", err)
	}
	return nil
}

type revokeRequest struct {
	Rank int    `json:"rank"`
	Why  string `json:"why"`
	Halt bool   `json:"halt"` // halts the job although nothing has left
}

// revoke halts the job if gradient values that were sent early have since changed; see [client.Worker.Revoke].
func (l *loop) revoke(ctx context.Context, q *revokeRequest) error {
	if q.Halt {
		return l.worker.Halt(ctx, q.Rank, q.Why)
	}
	return l.steps.Revoke(ctx, q.Rank, q.Why)
}
