package coord

import (
	"fmt"
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/mask"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
)

// In a job with a secure sum, every round has every site of the roster, and the masks of all updates depend on the
// session keys of all their processes. No process can therefore replace another within an attempt at a round.

// rosterRefusal returns the reason why w cannot be a site of the job's secure sum, or "" if it can or there is none.
func (x *clients) rosterRefusal(w *worker) string {
	secure := x.cfg.SecureSum
	if secure == nil || slices.Contains(secure.Sites, w.name) && mask.IsPublicKey(w.session) {
		return ""
	}
	return fmt.Sprintf("%s has no key in secure_sum.roster: start it with the job's current roster", w.name)
}

// outsideRoster returns the removal of a registration that a change of the roster has made invalid, or nil. A remaining
// site whose number is too high for the new roster registers again.
func (x *clients) outsideRoster() *ledger.Removal {
	secure := x.cfg.SecureSum
	if secure == nil {
		return nil
	}
	for number, name := range x.led.Clients {
		if _, listed := slices.BinarySearch(secure.Sites, name); name != "" && (!listed || number >= len(secure.Sites)) {
			return &ledger.Removal{Registration: ledger.Registration{Name: name, Number: number}}
		}
	}
	return nil
}

// sessionKeys returns the session keys of the given connected clients, or nil if the job has no secure sum.
func (x *clients) sessionKeys(numbers []int) (keys []string) {
	if x.cfg.SecureSum == nil {
		return nil
	}
	for _, number := range numbers {
		keys = append(keys, x.connected(number).session)
	}
	return keys
}

// dueVoid returns the decision that ends the open round of a secure sum because a site's update will not come, or nil.
// x may be nil.
func (x *clients) dueVoid() *ledger.Decision {
	if x == nil || x.cfg.SecureSum == nil {
		return nil
	}
	r := x.led.Round
	d, void := &ledger.Decision{Kind: ledger.Abort, Step: r.Step}, false
	var failures []string
	for rank := range r.Clients {
		why := x.rounds.members.Failure(rank)
		if why != "" {
			listFailure(d, rank, why)
			failures = append(failures, fmt.Sprintf("%s (%s)", x.led.Ranks[rank].Worker, why))
		}
		void = void || why != "" || x.departed(rank) || x.restarted(rank)
	}
	if len(failures) > 0 && x.led.Study.Empty+1 >= round.MaxEmpty {
		d.Kind = ledger.Halt
		d.Reason = fmt.Sprintf("round %d failed %d times, and secure_sum needs every site: it had no update from %s; "+
			"read the log there", r.Step+1, round.MaxEmpty, watch.List(failures))
	}
	if !void {
		return nil
	}
	return d
}

// departed reports whether the process at rank has left or was removed without an update. A silent process may return.
func (x *clients) departed(rank int) bool {
	w := x.workers.byName[x.led.Ranks[rank].Worker]
	return x.rounds.members.Lost(rank) && (w != nil && w.left || x.removed(rank))
}

// restarted reports whether the site at rank has a new process, and the old one has not delivered its update.
func (x *clients) restarted(rank int) bool {
	led := &x.led
	w := x.connected(led.Round.Clients[rank])
	return w != nil && w.inc != led.Ranks[rank].Incarnation && !x.rounds.members.Counts(rank)
}

// forRoster returns the wait for the sites of the roster that are not connected.
func (x *clients) forRoster(now time.Duration) *watch.Wait {
	w := x.forClients(now)
	w.Names = slices.DeleteFunc(slices.Clone(x.cfg.SecureSum.Sites), func(name string) bool {
		number, registered := x.number(name)
		return registered && x.connected(number) != nil
	})
	w.Hint = "With secure_sum, every round needs every site. Start these with their keys and the roster: " +
		watch.List(w.Names) + "."
	return w
}
