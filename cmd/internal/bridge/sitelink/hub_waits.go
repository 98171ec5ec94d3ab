package sitelink

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"tributary/internal/base/pieces"
)

// SiteState says what a site is doing.
type SiteState struct {
	Name        string
	State       string // completes a sentence about the site, as in "has not joined"
	Absent      bool   // see [HubOptions.Absent]
	Unreachable bool   // The site has no process that answers.
	// AwaitedSince is when the site's call began. It is zero without a call, and while the hub's wait is short.
	AwaitedSince time.Time
}

// News is what a hub has to report.
type News struct {
	Sites  []SiteState // by number
	Events []string    // the processes that were refused, or have ended for a mistake, since the previous News
	// WaitIsDue says that the log should name the awaited sites now.
	WaitIsDue bool

	waited time.Duration // the age of the oldest call, or 0 while the wait is short
}

// sayBusy is how long a call may take before a site that is connected counts as awaited.
const sayBusy = time.Minute

// busyAfter returns [sayBusy], or less if the calls have an earlier deadline.
func (h *Hub) busyAfter() time.Duration {
	if h.opts.Deadline == 0 {
		return sayBusy
	}
	return min(sayBusy, h.opts.Deadline+time.Second) // A call that is cancelled at its deadline is not awaited.
}

// Reachable reports whether a site has a process that answers.
func (h *Hub) Reachable(site int) (reachable bool) {
	h.whileOpen(func() { reachable = h.seats[site].isReachable(h.now()) })
	return reachable
}

func (s *seat) isReachable(now time.Duration) bool {
	_, unreachable := s.state(now)
	return !unreachable
}

// News returns the sites' states, and the events since its previous call. A wait is long after seconds if a site is
// unreachable, and otherwise after a minute or the deadline.
func (h *Hub) News() (n News) {
	h.whileOpen(func() {
		now := h.now()
		for _, s := range h.seats {
			state, unreachable := s.state(now)
			n.Sites = append(n.Sites, SiteState{Name: s.name, State: state, Absent: s.absent, Unreachable: unreachable})
			if c := s.call; c != nil && (now-c.began >= h.busyAfter() || unreachable && now-c.began >= sayFirst) {
				n.waited = max(n.waited, now-c.began)
			}
			if s.event != "" {
				n.Events = append(n.Events, s.event)
				s.event = ""
			}
		}
		for i, s := range h.seats {
			if s.call != nil && n.waited > 0 {
				n.Sites[i].AwaitedSince = h.began.Add(s.call.began)
			}
		}
		if h.refused != "" {
			n.Events = append(n.Events, "a site was refused: "+h.refused)
			h.refused = ""
		}
	})
	return n
}

func (s *seat) state(now time.Duration) (text string, unreachable bool) {
	switch p := &s.process; {
	case p.cause != "":
		return fmt.Sprintf("has ended with the cause %q", p.cause), true
	case p.left:
		return "has left", true
	case p.nonce == 0:
		return "has not joined", true
	case now-p.heard > 2*quietAfter:
		return "is silent", true
	case !p.ready:
		return "is joining", false
	case s.call == nil:
		return "is connected", false
	case s.call.reply != nil:
		return fmt.Sprintf("has sent %.0f %% of its reply", 100*s.call.reply.share()), false
	}
	return "is working on its call", false
}

// Report passes the hub's news to report every second, until ctx ends. A wait is due when another site has become
// unreachable, and again at growing intervals.
func (h *Hub) Report(ctx context.Context, report func(News)) {
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	var said []SiteState // the unreachable sites of the latest wait that was due
	var saidAt time.Duration
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		n, now := h.News(), h.now()
		unreachable := slices.DeleteFunc(slices.Clone(n.Sites), func(s SiteState) bool { return !s.Unreachable || s.AwaitedSince.IsZero() })
		hasChanged := len(unreachable) > 0 && !slices.Equal(unreachable, said) && now-saidAt >= sayFirst
		n.WaitIsDue = hasChanged || n.waited >= h.busyAfter() && now-saidAt >= max(h.busyAfter(), min(n.waited/2, sayAtLeast))
		if n.WaitIsDue {
			said = unreachable
			saidAt = now
		}
		report(n)
	}
}

// callsReachable reports whether a site that is reachable has a call.
func (h *Hub) callsReachable() (found bool) {
	h.whileOpen(func() {
		found = slices.ContainsFunc(h.seats, func(s *seat) bool { return s.call != nil && s.isReachable(h.now()) })
	})
	return found
}

// Deliver sends the same call to the given sites, whose replies must be empty. It yields each site as its call ends,
// and whether it has replied. It gives up when only unreachable sites are left after the time absence, and on all after limit.
func (h *Hub) Deliver(ctx context.Context, sites []int, parts []pieces.Value, absence, limit time.Duration) iter.Seq2[int, bool] {
	type outcome struct {
		site      int
		delivered bool
	}
	return func(yield func(int, bool) bool) {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		outcomes := make(chan outcome, len(sites))
		for _, site := range sites {
			go func() {
				_, err := h.Call(ctx, site, parts, noRoom)
				outcomes <- outcome{site, err == nil}
			}()
		}
		check := time.NewTimer(absence)
		defer check.Stop()
		for left := len(sites); left > 0; {
			select {
			case o := <-outcomes:
				if left--; !yield(o.site, o.delivered) {
					return
				}
			case <-check.C:
				if !h.callsReachable() {
					cancel()
				}
				check.Reset(beatEvery)
			}
		}
	}
}

func noRoom(lengths []uint64) ([][]byte, error) {
	if len(lengths) > 0 {
		return nil, fmt.Errorf("it has %d parts, want none", len(lengths))
	}
	return nil, nil
}
