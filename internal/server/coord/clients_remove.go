package coord

import (
	"fmt"
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
)

// revocationDelay is how long the heartbeats of a revoked site may still arrive.
const revocationDelay = 3 * time.Second

// requestRemove implements [Coordinator.RequestRemove].
func (x *clients) requestRemove(name string, ban bool, now time.Duration) (done bool, err error) {
	number, registered := x.number(name)
	switch {
	case ban && x.cfg.SecureSum != nil:
		return false, fmt.Errorf("job %q needs every site of its roster: "+
			"stop it, and resume it with --set secure_sum.roster=FILE", x.cfg.Job)
	case !registered && ban && !slices.Contains(x.led.Study.Banned, name):
		names := slices.DeleteFunc(slices.Clone(x.led.Clients), func(name string) bool { return name == "" })
		return false, fmt.Errorf("no site %.64q is registered in job %q, which has %d: %s",
			name, x.cfg.Job, len(names), watch.List(names))
	case !registered:
		return true, nil
	case x.led.Finished:
		return false, fmt.Errorf("job %q has finished: make it longer before you remove a site", x.cfg.Job)
	}
	if !ban { // Its file is revoked, so only delayed heartbeats can come.
		x.workers.mute(name, now+revocationDelay)
	}
	x.removal = &ledger.Removal{Registration: ledger.Registration{Name: name, Number: number}, Banned: ban}
	return false, nil
}

// dueRemove returns the decision that frees the number of a client that is to be removed, or nil. x may be nil.
func (x *clients) dueRemove() *ledger.Decision {
	if x != nil && x.removal == nil {
		x.removal = x.outsideRoster()
	}
	if x == nil || x.removal == nil {
		return nil
	}
	if x.led.ClientName(x.removal.Number) != x.removal.Name {
		x.removal = nil
		x.workers.noteChange()
		return x.dueRemove()
	}
	return &ledger.Decision{Kind: ledger.Register, Removal: x.removal}
}

// removed reports whether the client that the open round invited at rank has lost its number since.
func (x *clients) removed(rank int) bool {
	led := &x.led
	return led.Ranks[rank].Worker != led.ClientName(led.Round.Clients[rank])
}
