package coord

import (
	"cmp"
	"slices"
	"time"

	"tributary/internal/core/watch"
)

// vanished describes the workers that were lost without leaving in the last [lostFor], and that no worker has replaced
// since. It returns nil if there are none. Registered clients and learners have reports of their own.
func (rp *reporter) vanished(state watch.State, now time.Duration) *watch.Wait {
	if state != watch.Running || rp.clients != nil || rp.learners != nil {
		return nil
	}
	var lost []*worker
	var arrivals []time.Duration
	for _, w := range rp.workers.order {
		if w.left || w.inc == 0 {
			continue
		}
		arrivals = append(arrivals, w.arrived)
		if !w.alive {
			lost = append(lost, w)
		}
	}
	slices.Sort(arrivals)
	slices.SortStableFunc(lost, func(a, b *worker) int { return cmp.Compare(a.seen, b.seen) })
	gone := &watch.Wait{Kind: watch.ForWorker}
	for _, w := range lost {
		if i := slices.IndexFunc(arrivals, func(at time.Duration) bool { return at > w.seen }); i >= 0 {
			arrivals = arrivals[i+1:] // Each newcomer replaces one worker.
		} else if now-w.seen <= lostFor {
			gone.Names = append(gone.Names, w.name)
			gone.Seconds = max(gone.Seconds, (now - w.seen).Seconds())
		}
	}
	if len(gone.Names) == 0 {
		return nil
	}
	slices.Sort(gone.Names)
	gone.Text = watch.List(gone.Names)
	if len(gone.Names) > 1 {
		rp.addStartHint(gone, "", "Start each again, as in:", gone.Names[0])
	} else {
		rp.addStartHint(gone, "", "Start it again:", gone.Names[0])
	}
	return gone
}
