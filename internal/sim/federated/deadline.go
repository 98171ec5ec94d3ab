package federated

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"tributary/job"
)

// ErrLate is the cause with which the context of a site's call ends when its round or evaluation continues without that
// site. The lane must then either return an error that wraps ErrLate and keep nothing of the call, or a complete result.
var ErrLate = errors.New("it has not answered before closing.deadline")

// checkGoneEvery is how often a wait asks whether its remaining sites are gone.
const checkGoneEvery = 250 * time.Millisecond

// siteDeadline applies closing.deadline and closing.quorum to the calls of real sites, in real time. A nil value waits
// for all calls.
type siteDeadline struct {
	limit     time.Duration
	quorum    int
	names     []string
	reachable func(site int) bool // may be nil
	warn      func(text string)   // may be nil
	missed    map[int]bool        // the sites that were late for their latest call
}

// newSiteDeadline returns nil unless c has real sites and a deadline.
func newSiteDeadline(c *Custom, warn func(string)) *siteDeadline {
	closing := c.Record.Spec.Closing
	if len(c.Sites) == 0 || closing.Deadline == 0 {
		return nil
	}
	return &siteDeadline{limit: time.Duration(closing.Deadline), quorum: closing.Quorum, names: c.Sites, reachable: c.Reachable,
		warn: warn, missed: map[int]bool{}}
}

// isGone reports whether a site has missed its latest call and is unreachable. A site that is only starting, or is cut
// off for a moment, therefore has a whole deadline.
func (d *siteDeadline) isGone(site int) bool {
	return d.missed[site] && d.reachable != nil && !d.reachable(site)
}

// passedOver returns the sites that a sample of the given size leaves out: the absent ones, and those that are gone as
// far as other sites can take their places.
func (d *siteDeadline) passedOver(absent map[int]bool, size int) map[int]bool {
	if d == nil {
		return absent
	}
	out := map[int]bool{}
	maps.Copy(out, absent)
	for site := range d.names {
		if len(d.names)-len(out) > size && d.isGone(site) {
			out[site] = true
		}
	}
	return out
}

// clientCall calls the client with index i on a lane, and reports whether its answer is usable.
type clientCall func(ctx context.Context, lane, i int) (usable bool, err error)

// siteAnswer says that a site has answered its call.
type siteAnswer struct {
	site   int
	usable bool
}

// callAll makes a call for each of the sites, and cancels those that the deadline leaves out. Warnings name the calls
// by subject, as in "round 3".
func (d *siteDeadline) callAll(ctx context.Context, subject string, lanes int, sites []int, call clientCall) error {
	if d == nil {
		return parallel(ctx, lanes, len(sites), func(lane, i int) error {
			_, err := call(ctx, lane, i)
			return err
		})
	}
	limited, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	answers := make(chan siteAnswer, len(sites))
	var failure error
	go func() {
		defer close(answers)
		failure = parallel(ctx, lanes, len(sites), func(lane, i int) error {
			usable, err := call(limited, lane, i)
			switch {
			case errors.Is(err, ErrLate):
				return nil
			case err != nil:
				cancel(ErrLate) // The run ends, so it must not wait for a quorum.
				return err
			}
			answers <- siteAnswer{sites[i], usable}
			return nil
		})
	}()
	late := d.collect(sites, answers, func() { cancel(ErrLate) })
	if failure == nil {
		d.noteLate(subject, late)
	}
	return failure
}

// collect reads answers until the channel is closed, and returns the sites that have given none. It calls proceed once
// the wait can end.
func (d *siteDeadline) collect(sites []int, answers <-chan siteAnswer, proceed func()) (pending []int) {
	deadline := time.After(d.limit)
	check := time.Tick(checkGoneEvery)
	pending = slices.Clone(sites)
	for usable, expired := 0, false; ; {
		select {
		case answer, open := <-answers:
			if !open {
				return pending
			}
			pending = slices.DeleteFunc(pending, func(site int) bool { return site == answer.site })
			delete(d.missed, answer.site)
			if answer.usable {
				usable++
			}
		case <-deadline:
			expired = true
		case <-check:
		}
		// A failure fills the quorum only if no other site can still bring a result.
		if expired && usable >= d.quorum || len(sites)-len(pending) >= d.quorum && !d.expectsAny(pending, expired) {
			proceed()
		}
	}
}

// expectsAny reports whether one of the sites may still answer. After the deadline, no unreachable site is expected.
func (d *siteDeadline) expectsAny(sites []int, expired bool) bool {
	return slices.ContainsFunc(sites, func(site int) bool {
		if expired {
			return d.reachable == nil || d.reachable(site)
		}
		return !d.isGone(site)
	})
}

// noteLate records the sites that were left out, and warns of those that had answered their previous call.
func (d *siteDeadline) noteLate(subject string, late []int) {
	var names []string
	for _, site := range late {
		if !d.missed[site] {
			names = append(names, d.names[site])
		}
		d.missed[site] = true
	}
	if len(names) > 0 && d.warn != nil {
		d.warn(fmt.Sprintf("%s continues without the sites that have missed its deadline of %v: %.200s; a site takes part again when it answers in time",
			subject, d.limit, strings.Join(names, ", ")))
	}
}

// inVirtualTime returns the job as the [clock] sees it. Real sites have a [siteDeadline] in place of its straggler policy.
func (s *simulation) inVirtualTime(spec *job.Spec) *job.Spec {
	if s.custom == nil || len(s.custom.Sites) == 0 {
		return spec
	}
	patient := *spec
	patient.Closing = job.Default().Closing
	return &patient
}
