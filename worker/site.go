package worker

import (
	"context"
	"errors"
	"slices"

	"tributary/fedopt"
	"tributary/internal/base/exact"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/measure"
)

// A Site trains and evaluates a model on the data of one federated client. A built-in model with a client's file is a
// site, and so is a user's own code. A site is used by one goroutine, and must not keep the vectors that it is given.
//
// An error means that the client has no result for this round, and the job continues without it. If the round cannot
// end without the client, Fit is called again after a pause. Only an error that wraps [ErrSiteUnusable] ends the client.
type Site interface {
	// Fit trains from the parameters r.X, which it must not change, and writes its update to r.Delta. A site that
	// computes new parameters writes those to r.Delta and then calls [fedopt.Round.ToDelta]. The caller sets r.X,
	// r.Buffers and r.Delta, and for strategies that change the local steps also r.Beside, r.State, r.Extra and r.Next.
	Fit(ctx context.Context, call SiteCall, r *fedopt.Round[float32]) (measure.Answer, error)
	// Evaluate measures params, the model after call.Round. A site that does not evaluate returns the zero Answer.
	Evaluate(ctx context.Context, call SiteCall, params []float32) (measure.Answer, error)
}

// SiteCall says for which client and round a [Site] is called.
type SiteCall struct {
	Client int
	Round  uint64         // Round counts from 1.
	Config map[string]any // Config is the result of [job.Spec.ClientConfig], with the keys that a steering process added.
	// ExactConfig is Config with the numbers as they were written; see [job.Spec.ExactClientConfig].
	ExactConfig map[string]any
	// History is set at a real site, and zero in a simulation.
	History SiteHistory
}

// SiteHistory tells a site that stores a state after each round which of those states the job may still need.
type SiteHistory struct {
	Generation  uint64 // Generation is the job's recovery generation.
	Base        uint64 // Base is the round from which it started. Later rounds of other generations were undone.
	Oldest      uint64 // Oldest is the round of the oldest checkpoint to which the job can still return.
	Contributed bool   // Contributed is true if some round has counted an update from this site.
}

// NewSiteCall returns the call for a client and a round. extra is a JSON object of further settings, or "".
func NewSiteCall(s *job.Spec, client int, round uint64, extra string) (SiteCall, error) {
	config, err := s.ExactClientConfig(client, round, extra)
	return SiteCall{Client: client, Round: round, Config: exact.Floats(config), ExactConfig: config}, err
}

// SiteError is an error of a [Site] whose Reason may leave the site, so that a job without updates can say why. The text
// of an error never does, because it may quote data.
type SiteError struct {
	Reason string // Reason has up to [measure.MaxMetricName] bytes.
	Err    error
}

// TooManyExamples is the reason of a client that reports more examples than its job allows. It halts the job.
const TooManyExamples = round.TooManyExamples

// Error returns the text of Err.
func (e *SiteError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *SiteError) Unwrap() error { return e.Err }

// ErrSiteUnusable is wrapped by an error of a [Site] that no later round can fix, such as arrays of the wrong shape.
var ErrSiteUnusable = errors.New("the client cannot take part")

// unusableResults are the reasons of a site whose training has ended, but with a result that waiting does not improve.
var unusableResults = []string{TooManyExamples, watch.NotFinite, watch.TooLarge, "no examples", "fit returned no loss"}

// passingFailure reports whether err is a failure of Fit that may pass, and returns the reason that may leave the site.
func passingFailure(err error) (reason string, mayPass bool) {
	if public := (*SiteError)(nil); errors.As(err, &public) {
		reason = public.Reason
	}
	lasting := errors.Is(err, ErrSiteUnusable) || slices.Contains(unusableResults, reason)
	if !measure.ValidName(reason) {
		reason = watch.Failed
	}
	return reason, err != nil && !lasting
}
