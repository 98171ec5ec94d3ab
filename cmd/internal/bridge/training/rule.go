package training

import (
	"context"
	"errors"
	"slices"
	"strings"

	"tributary/cmd/internal/bridge/attach"
	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/job"
	"tributary/layout"
	"tributary/optim"
)

// ruleRequest holds the fields of the request open that concern the update rule.
type ruleRequest struct {
	// Closures says that the parent can recompute a batch's loss, as with the closure of a PyTorch optimizer. Rules
	// with several phases per update, such as SAM, and rules that need a [derivation] require this.
	Closures bool `json:"closures"`
	// Maximize names the tensors of the player that maximizes the loss in a game.
	Maximize []string `json:"maximize"`
	// Updates says that the parent has an optimizer of its own, as [optim.External] requires.
	Updates bool `json:"updates"`
	// Copies says that such a parent writes the copies that the fields own_result and shares of its work ask for, and
	// may send prefixes in the first phase.
	Copies bool `json:"copies"`
}

// ruleReply tells the parent what the update rule needs from it.
type ruleReply struct {
	Rule    string `json:"rule,omitempty"`
	Phases  int    `json:"phases,omitempty"`  // the number of pull-push steps per optimizer update, such as 2 for SAM
	Derives bool   `json:"derives,omitempty"` // The parent must send "derive" before each push; see [derivation].
	Probes  bool   `json:"probes,omitempty"`  // See [optim.Spec.Probes].
	Bounds  bool   `json:"bounds,omitempty"`  // A push may have [optim.OverrideClipNorm] and [optim.OverrideClipValue].
}

// ruleState is the part of [Session] for rules that need more than one gradient, and for two-player (min-max) games.
type ruleState struct {
	*member
	rule       ruleReply
	derivation *derivation    // the derivation in progress, or nil
	buffers    []layout.Range // the model's buffers: tensors that are not trained
	rivals     []layout.Range // the positions in the model of the tensors that maximize the loss
	states     map[int][]byte // each rank's saved state from before this update, if an update takes several steps
	spare      []float32
	copies     bool // see [ruleRequest.Copies]
}

// checkRule returns an error if the parent cannot compute what the update rule needs, or if q.Maximize does not fit.
func checkRule(spec *job.Spec, rule *optim.Spec, q *ruleRequest) error {
	var why string
	switch {
	case rule.External:
		return checkExternal(q)
	case slices.Contains(rule.AllRoles(), optim.Delta):
		why = "is for federated rounds, and takes no gradients"
	case !q.Closures && (derives(rule) || len(rule.Phases) > 1):
		why = "needs the loss of a batch more than once, which only Optimizer, wrap and join of a current Python package compute, and not under fully_shard"
	case derives(rule) && spec.Estimator() != nil:
		why = "needs more than the gradient that is estimated from losses"
	case len(q.Maximize) > 0 && !rule.Game:
		why = "cannot maximize: sgd and the optimizers for games, such as extragradient, can"
	case len(q.Maximize) == 0 && rule.Compete != (optim.Competition{}):
		return attach.ErrUsage.Errorf(`the optimizer %s needs a player that maximizes the loss: pass param_groups=[{"params": …, "maximize": True}], or join(…, maximize=[names])`,
			rule.Name)
	default:
		for _, name := range q.Maximize {
			if !slices.ContainsFunc(spec.Model.Tensors, func(t layout.Tensor) bool { return t.Name == name && !t.Buffer }) {
				return attach.ErrUsage.Errorf("maximize names %q, which is not a trained tensor of the job", name)
			}
		}
		return nil
	}
	return attach.ErrUsage.Errorf("the optimizer %s %s; tributary rules lists the others", rule.Name, why)
}

// serveRule checks the update rule of the joined job with [checkRule], and initializes s for that rule.
func (s *ruleState) serveRule(q *ruleRequest) error {
	p := s.worker.Plan()
	if err := checkRule(s.pipe.Spec, p.Rule, q); err != nil {
		return err
	}
	s.rule = ruleReply{Rule: p.Rule.Name, Phases: len(p.Rule.Phases), Derives: derives(p.Rule), Probes: p.Rule.Probes, Bounds: takesBounds(p.Rule)}
	s.copies = q.Copies && p.Rule.External
	s.buffers, s.states = layout.Parts(p.Layout.Tensors, true), map[int][]byte{}
	for _, t := range p.Layout.Tensors {
		if slices.Contains(q.Maximize, t.Name) {
			s.rivals = append(s.rivals, layout.Range{Lo: t.Offset, Hi: t.Offset + t.Len})
		}
	}
	return nil
}

// loadStates fetches the saved state of each newly assigned rank if this step is not the last phase of its update (SAM
// has two phases). [ruleState.followRule] needs that state, which it pushes unchanged in every phase but the last.
func (s *ruleState) loadStates(ctx context.Context) error {
	if p := s.worker.Plan(); s.now.Phase+1 >= s.rule.Phases || !p.RankState || p.Rule.External {
		return nil
	}
	for _, rank := range s.now.Gained {
		state, err := s.steps.LoadState(ctx, rank, s.now.Step)
		if err != nil && !errors.Is(err, wire.ErrGone) {
			return err
		}
		s.states[rank] = state
	}
	return nil
}

// followRule completes c with what the update rule needs besides the parent's gradient. buffer is the rank's buffer.
//
// With rules such as SAM, an update takes several steps (phases), but must change a rank's saved state and the model's
// buffers only once. The state changes in the last phase, so that a process that takes the rank over between two phases
// reads the same batch. The buffers change in the first phase, whose forward pass is at the unperturbed parameters.
func (s *ruleState) followRule(c *client.Contribution, buffer []float32) error {
	if s.worker.Plan().Rule.External {
		return s.followExternal(c, buffer)
	}
	if s.now.Phase+1 < s.rule.Phases {
		c.State = s.states[c.Rank]
	} else if s.rule.Phases > 1 {
		s.states[c.Rank] = c.State
	}
	if c.Null || c.Grad == nil {
		return nil
	}
	if d := s.derivation; d != nil && d.rank == c.Rank && d.done {
		c.Extra = d.vectors
	} else if s.rule.Derives {
		return attach.ErrUsage.Errorf("the optimizer %s needs more than the gradient at the parameters (%s): call step(rank, closure) in place of push(rank, grads)",
			s.rule.Rule, strings.Join(needs(s.worker.Plan().Rule, s.now.Roles), ", "))
	} else {
		negate(c.Grad, s.rivals)
	}
	if s.rule.Phases > 1 {
		c.Unused = nil
	}
	if s.now.Phase > 0 {
		for _, r := range s.buffers {
			copy(c.Grad[r.Lo:r.Hi], s.now.Params[r.Lo:r.Hi])
		}
	}
	return nil
}
