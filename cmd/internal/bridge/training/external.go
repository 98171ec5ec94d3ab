package training

import (
	"context"

	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/client"
	"tributary/optim"
)

// requestCopies tells the parent which copies the new work asks for.
func (s *ruleState) requestCopies(w *work) {
	if s.copies {
		w.Result, w.Shares = s.now.Result, s.now.Shares
	}
}

// checkExternal returns an error if the job leaves its update to the workers, and the parent has no optimizer.
func checkExternal(q *ruleRequest) error {
	if q.Updates {
		return nil
	}
	return attach.ErrUsage.Errorf(`the rule %[1]s runs the script's own optimizer: call tributary.wrap(model, optimizer, rule=%[1]q) with a current Python package`,
		optim.External)
}

// followExternal checks c for a job whose workers compute the update. The parent decides what each phase carries.
func (s *ruleState) followExternal(c *client.Contribution, buffer []float32) error {
	c.Unused = nil // The ranks' states tell the optimizer of unused tensors.
	if s.now.Phase > 0 && c.Null != (c.Rank > 0) {
		return attach.ErrUsage.Errorf("in the second phase of the rule %s, rank 0 pushes the parameters, and other ranks push null", optim.External)
	}
	if s.copies && s.now.Result && c.Rank == s.now.Ranks[0] {
		c.Result, c.Grad = true, buffer
	}
	return nil
}

// previous returns the parameters that the workers are about to update, while the work has the mean gradient.
func (s *ruleState) previous(context.Context, *attach.None) (*work, error) {
	if s.now.Prev == nil {
		return nil, attach.ErrUsage.Errorf("this step has no previous parameters")
	}
	region, err := s.mapParams(s.now.Prev)
	return &work{Step: s.now.Step, Version: s.now.Version, Params: region}, err
}
