package federation

import (
	"context"

	"tributary/cmd/internal/bridge/attach"
	"tributary/fedopt"
	"tributary/job"
	"tributary/measure"
	"tributary/worker"
)

// correctedSite is the parent as a real site of a job whose strategy changes the local steps. It trains through one
// [lane], as a simulated client does. It implements [worker.Site].
type correctedSite struct {
	*parent
	lanes *lanes // nil until a job needs them
}

// open returns the site for the job that the parent has just checked, which has the given number of parameters.
func (s *correctedSite) open(params int) (_ worker.Site, err error) {
	if err := s.close(); err != nil || !s.spec.ChangesLocalSteps() {
		return s.parent, err
	}
	s.lanes, err = newLanes(s.parent, 1, params)
	return s, err
}

func (s *correctedSite) close() error {
	lanes := s.lanes
	if s.lanes = nil; lanes == nil {
		return nil
	}
	return lanes.close()
}

// Fit implements [worker.Site].
func (s *correctedSite) Fit(ctx context.Context, c worker.SiteCall, r *fedopt.Round[float32]) (measure.Answer, error) {
	lane := s.lanes.all[0]
	lane.holds = paramsVersion{} // After a rollback, the same round may bring other parameters in the same memory.
	return lane.Fit(ctx, c, r)
}

// checkCorrects refuses a job whose strategy changes the local steps, unless the parent's client can follow it.
func checkCorrects(s *job.Spec, corrects bool) error {
	asked, err := correctionOf(s)
	if err != nil || asked == nil || corrects {
		return err
	}
	return attach.ErrUsage.Errorf("strategy: %s corrects the steps of a torch optimizer, which this client does not show: "+
		"pass tributary.TorchClient(model, train)", asked.Strategy)
}
