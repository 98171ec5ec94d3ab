package machines

import (
	"cmp"
	"slices"
	"time"
)

// A machine that was replaced may only be behind a partition, and its side may have replaced this side's machines. The
// two sides then train with two stores, and their lists have no machine in common. So launchers keep greeting the former
// holders of places. When the partition heals, the side with the older store learns that it was replaced.

const (
	// greetFormerEvery is the pause between two greetings of one former holder.
	greetFormerEvery = 30 * time.Second
	// notedHolders is the number of former holders in a [Note], and also the number of current ones.
	notedHolders = 16
)

// formerHolders has the machines that have lost their places, but may still run.
type formerHolders struct {
	entries []formerHolder // the latest first
	limit   int
	noticed map[int]holder // by place: the last holder that has got a signal, and so ends by itself
}

type formerHolder struct {
	host string
	due  time.Duration // of the next greeting
}

// newFormerHolders returns the holders in the launcher's note. Another machine's note does not count: the folder is then
// shared, so that locks prevent a second store, or it is a copy, whose run must not end the original.
func newFormerHolders(cfg Config) formerHolders {
	f := formerHolders{limit: 2 * max(notedHolders, len(cfg.List)), noticed: map[int]holder{}}
	if note := cfg.Notes[cfg.Place]; note.Host == cfg.Name() {
		for _, host := range slices.Backward(note.Holders) {
			f.add(host, 0)
		}
	}
	return f
}

func (f *formerHolders) add(host string, now time.Duration) {
	f.remove(host)
	f.entries = slices.Insert(f.entries, 0, formerHolder{host, now})
	f.entries = f.entries[:min(len(f.entries), f.limit)]
}

func (f *formerHolders) remove(host string) {
	f.entries = slices.DeleteFunc(f.entries, func(e formerHolder) bool { return e.host == host })
}

func (f *formerHolders) clear() { f.entries = nil }

// observe notes whether the launcher at a place has got a signal.
func (f *formerHolders) observe(place int, s State) {
	if s.HasNotice() {
		f.noticed[place] = s.holder()
	}
}

func (f *formerHolders) mayRun(place int, h holder) bool { return h.Term > 0 && h != f.noticed[place] }

// retire adds a holder that has lost its place, unless its end is known.
func (f *formerHolders) retire(place int, h holder, now time.Duration) {
	if f.mayRun(place, h) {
		f.add(h.Host, now)
	}
}

// retireAll retires the holders of all places. The brokers' machines are greeted first.
func (f *formerHolders) retireAll(all holders, now time.Duration) {
	for place, h := range slices.Backward(all) {
		f.retire(place, h, now)
	}
}

// takeDue returns the host that has waited longest for its greeting, or "" if no greeting is due.
func (f *formerHolders) takeDue(now time.Duration) string {
	if len(f.entries) == 0 {
		return ""
	}
	next := slices.MinFunc(f.entries, func(a, b formerHolder) int { return cmp.Compare(a.due, b.due) })
	if next.due > now {
		return ""
	}
	f.entries[slices.Index(f.entries, next)].due = now + greetFormerEvery
	return next.host
}

// toNote returns [Note.Holders]. The current holders count too, because the next launcher may get a list without them.
func (f *formerHolders) toNote(current holders) (hosts List) {
	for place, h := range current[:min(len(current), notedHolders)] {
		if f.mayRun(place, h) {
			hosts = append(hosts, h.Host)
		}
	}
	for _, e := range f.entries[:min(len(f.entries), notedHolders)] {
		hosts = append(hosts, e.host)
	}
	return hosts
}

// greetFormer greets the next former holder, if one is due.
func (x *exchange) greetFormer() {
	if host := x.former.takeDue(x.now); host != "" && !slices.Contains(x.hosts, host) {
		x.sendHello(x.dial(link{purpose: toFormer, host: host}, nil))
	}
}

// compareSides handles the greeting of a former holder, at both ends. The address may serve another run by now, so only
// another store of this run counts. A store that does not train ends no launcher.
func (x *exchange) compareSides(own, other hello) {
	if own.Side.Run != other.Side.Run || own.difference(other) != nil || len(other.Holders) != len(x.holders) {
		return
	}
	switch {
	case x.meetsRival(own.Side, other):
	case other.Side.Store > own.Side.Store && other.Side.Trains && !own.Ends:
		x.learnAll(other.Holders)
	case other.Side.Store < own.Side.Store && own.Side.Trains: // That side's new machines know no address of this side.
		x.former.retireAll(other.Holders, x.now)
	}
}
