package federation

import (
	"context"
	"errors"

	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/core/watch"
	"tributary/internal/sim/federated"
)

// clientHost is where the clients of a run compute: in the parent ([parentHost]), or at real sites ([siteServer]). Its
// methods are called in their order here.
type clientHost interface {
	// admit returns an error if the host cannot run the job. The run has no folder yet.
	admit(ctx context.Context, c *federated.Custom) error
	// enter is called once the run has locked its folder, also if it has finished before.
	enter(s *study) error
	// openLanes returns the lanes for a model with the given number of parameters.
	openLanes(states *simulatedStates, params int) ([]federated.Lane, error)
	// noteRound takes each round of the run, also those of earlier processes.
	noteRound(*watch.Round)
	// leave is called before the run unlocks the folder that it has entered. If err is nil, the final parameters are in
	// shared memory. leave returns the run's error.
	leave(err error) error
}

// parentHost runs the clients of a simulation in the parent, which takes count calls at a time.
type parentHost struct {
	parent *parent
	count  int
	lanes  *lanes // nil until the run needs them
}

func (h *parentHost) admit(context.Context, *federated.Custom) error {
	if h.count < 1 || h.count > maxLanes {
		return attach.ErrUsage.Errorf("processes=%d: want a number from 1 to %d", h.count, maxLanes)
	}
	return nil
}

func (h *parentHost) enter(s *study) error { return refuseServedRun(s.dir) }

func (h *parentHost) openLanes(states *simulatedStates, params int) (_ []federated.Lane, err error) {
	h.parent.states = states
	population, _, _ := h.parent.spec.Population()
	if h.lanes, err = newLanes(h.parent, min(h.count, population), params); err != nil {
		return nil, err
	}
	return h.lanes.list(), nil
}

func (h *parentHost) noteRound(*watch.Round) {}

func (h *parentHost) leave(err error) error {
	if h.lanes == nil {
		return err
	}
	return errors.Join(err, h.lanes.close())
}
