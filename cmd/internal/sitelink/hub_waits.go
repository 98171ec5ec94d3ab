package sitelink

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"tributary/internal/pieces"
)

// wait is a site whose call has no reply yet.
type wait struct {
	site   string
	since  time.Duration // when the call began
	absent bool          // The site has no process that answers.
	state  string        // what the site is doing, such as "has not joined"
}

// waits lists the sites whose calls are under way.
func (h *Hub) waits() (waits []wait) {
	h.whileOpen(func() {
		for _, s := range h.seats {
			if s.call != nil {
				state, absent := s.state(h.now())
				waits = append(waits, wait{s.name, s.call.began, absent, state})
			}
		}
	})
	return waits
}

func (s *seat) state(now time.Duration) (text string, absent bool) {
	switch p := &s.process; {
	case p.left:
		return "has left", true
	case p.nonce == 0:
		return "has not joined", true
	case now-p.heard > 2*quietAfter:
		return "is silent", true
	case !p.ready:
		return "is joining", false
	case s.call.reply != nil:
		return fmt.Sprintf("has sent %.0f %% of its reply", 100*s.call.reply.share()), false
	}
	return "is working on its call", false
}

// sayBusy is how long a call may take before Report names a site that is connected.
const sayBusy = time.Minute

// Report calls say with the sites that the hub waits for, and with the processes that it has refused, until ctx ends.
// It names an absent site after seconds, and a busy one after a minute. It repeats itself at growing intervals.
func (h *Hub) Report(ctx context.Context, say func(text string)) {
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	var said []wait // the absent sites of the latest report
	var saidAt time.Duration
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if reason := h.takeRefusal(); reason != "" {
			say("a site was refused: " + reason)
		}
		waits, now := h.waits(), h.now()
		if len(waits) == 0 {
			continue
		}
		waited := now - slices.MinFunc(waits, func(a, b wait) int { return cmp.Compare(a.since, b.since) }).since
		absent := slices.DeleteFunc(slices.Clone(waits), func(w wait) bool { return !w.absent })
		isNews := len(absent) > 0 && !slices.Equal(absent, said) && waited >= sayFirst && now-saidAt >= sayFirst
		if isNews || waited >= sayBusy && now-saidAt >= max(sayBusy, min(waited/2, sayAtLeast)) {
			say(describeWaits(waits))
			said = absent
			saidAt = now
		}
	}
}

// describeWaits names the first few sites, beginning with the absent ones.
func describeWaits(waits []wait) string {
	const most = 8
	var absent, busy []string
	for _, w := range waits {
		if text := fmt.Sprintf("site %q, which %s", w.site, w.state); w.absent {
			absent = append(absent, text)
		} else {
			busy = append(busy, text)
		}
	}
	texts := append(absent, busy...)
	if len(texts) > most {
		texts = append(texts[:most], fmt.Sprintf("%d more", len(texts)-most))
	}
	return "waiting for " + strings.Join(texts, "; ")
}

// Deliver sends the same call to the given sites, whose replies must be empty. It yields each site as its call ends,
// and whether it has replied. It gives up when only absent sites are left after the time absence, and on all after limit.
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
				if !slices.ContainsFunc(h.waits(), func(w wait) bool { return !w.absent }) {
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
