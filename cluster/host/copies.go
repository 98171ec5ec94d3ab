package host

import (
	"cmp"
	"slices"
	"time"

	"tributary/cluster/place"
	"tributary/cluster/roster"
	"tributary/ledger"
)

// Every server works out from the same heartbeats which of them is to copy a file, so none needs
// orders, and copies are made without a coordinator, too.
const (
	mostFetches = 4 // at a time
	fetchAgain  = 500 * time.Millisecond
	listEvery   = 2 * time.Second // people move files, too
	// backlog is how many checkpoints may wait for their copies before some are skipped: training
	// never waits for a copy.
	backlog = 4
)

type copies struct {
	files    roster.Files // in this server's folder
	listed   bool
	listedIn uint64        // a timeline
	listAt   time.Duration // when they are listed again
	lookAt   time.Duration // and when it looks again for files to fetch
	fetches  map[ledger.Part]*fetch
	busy     int               // of these, under way
	damaged  map[heldBy]string // files that are of no use, and why
	trouble  string            // why the last fetch failed
}

type heldBy struct {
	ledger.Part
	node string
}

// fetch is a file that is under way, or did not arrive.
type fetch struct {
	busy  bool
	tries int
	again time.Duration
	why   string
}

func (h *Host) list() {
	h.listAt, h.lookAt = h.now+listEvery, 0
	h.out(Out{Kind: List})
}

// Listed hands over the files in the server's folder that were [roster.Listed] in a timeline. The driver
// also calls it when a shard has saved one.
func (h *Host) Listed(timeline uint64, files roster.Files, now time.Duration) []Out {
	h.enter(now)
	h.noticeFiles(files)
	h.files, h.listed, h.listedIn = files, true, timeline
	return h.changed()
}

// changed ends a call after which the server has other files.
func (h *Host) changed() []Out {
	if h.lookAt = 0; h.read && !h.Asleep() {
		h.beat()
	}
	return h.settle()
}

// usable are the files here that are not known to be damaged.
func (h *Host) usable() roster.Files {
	if len(h.damaged) == 0 {
		return h.files
	}
	return slices.DeleteFunc(slices.Clone(h.files), func(f roster.File) bool { return h.damaged[heldBy{f.Part, h.cfg.Self.Node}] != "" })
}

// holders are the live servers with a file of p that may be whole.
func (h *Host) holders(p ledger.Part) []string {
	return slices.DeleteFunc(h.servers.Holders(p, &h.led.State, h.now), func(node string) bool { return h.damaged[heldBy{p, node}] != "" })
}

// kept is how many servers that stay have p.
func (h *Host) kept(p ledger.Part) (n int) {
	for _, node := range h.holders(p) {
		if h.servers.Get(node).Stays(h.now) {
			n++
		}
	}
	return n
}

func (h *Host) parts(id ledger.CutID) []ledger.Part {
	parts := make([]ledger.Part, h.led.Parts(id, h.cfg.Shards))
	for k := range parts {
		parts[k] = ledger.Part{Cut: id, Shard: k}
	}
	return parts
}

// copying reports whether the server fetches files, with success so far, or is about to.
func (h *Host) copying() bool {
	return h.busy > 0 && h.trouble == "" || h.led.Finished && h.now < h.audits
}

// copy fetches the files that this server is to have a copy of, the most urgent first.
func (h *Host) copy() {
	if h.now < h.lookAt || !h.listed || h.cfg.OneMachine || h.flags&roster.Leaving != 0 {
		return
	}
	h.lookAt = h.now + roster.BeatEvery
	cuts := h.pending()
	if h.servers.Gathered(h.now) {
		for _, id := range slices.Backward(roster.Guarded(&h.led.State)) {
			cuts = append(cuts, id)
		}
		cuts = append(cuts, ledger.CutID{})
		if h.beingDrained() { // otherwise checkpoints that were left behind and then cleared would come back
			cuts = append(cuts, h.led.Left...)
		}
	}
	for _, id := range cuts {
		for _, p := range h.parts(id) {
			if h.busy < mostFetches && h.myCopy(p) {
				h.fetch(p)
			}
		}
	}
	for p, f := range h.fetches {
		if !f.busy && h.now > f.again+listEvery { // it is not wanted any more
			delete(h.fetches, p)
		}
	}
}

// pending are the checkpoints to copy of those that wait to be recorded. With a backlog these are the ones
// that some server has begun, else the newest.
func (h *Host) pending() (cuts []ledger.CutID) {
	for _, s := range h.servers.All() {
		for _, f := range s.Files {
			if roster.Pending(f.Cut, &h.led.State) && !slices.Contains(cuts, f.Cut) {
				cuts = append(cuts, f.Cut)
			}
		}
	}
	slices.SortFunc(cuts, func(a, b ledger.CutID) int { return cmp.Compare(a.Step, b.Step) })
	if len(cuts) <= backlog {
		return cuts
	}
	var begun, newest []ledger.CutID
	for i, id := range cuts {
		least, most := roster.Copies, 0
		for _, p := range h.parts(id) {
			n := len(h.holders(p))
			least, most = min(least, n), max(most, n)
		}
		if least > 0 {
			newest = cuts[i : i+1]
		}
		if least == 1 && most > 1 {
			begun = append(begun, id)
		}
	}
	if len(begun) > 0 {
		return begun[len(begun)-1:]
	}
	return newest
}

// myCopy reports whether p lacks copies, and this server is one of the first that could take them. One in
// trouble keeps trying, and others do not count on it.
func (h *Host) myCopy(p ledger.Part) bool {
	me, holders := h.cfg.Self.Node, h.holders(p)
	if len(holders) == 0 || slices.Contains(holders, me) {
		return false
	}
	lacks := roster.Copies - h.kept(p)
	if lacks <= 0 {
		return false
	}
	able := h.servers.Names(func(s *roster.Server) bool {
		return s.Node == me || s.Stays(h.now) && s.Trouble == "" && !slices.Contains(holders, s.Node)
	})
	return slices.Index(place.Ranked(h.cfg.Job, uint64(p.Shard), able), me) < lacks && h.conflict(p, holders) == nil
}

// fetch asks for p, each time of the next server that has it.
func (h *Host) fetch(p ledger.Part) *fetch {
	f := h.fetches[p]
	if f == nil {
		f = &fetch{}
		h.fetches[p] = f
	}
	if !f.busy && h.now >= f.again {
		from := h.holders(p)
		h.out(Out{Kind: Fetch, Part: p, From: from[(p.Shard+f.tries)%len(from)]})
		f.busy = true
		h.busy++
	}
	return f
}

// Fetched hears what became of a [Fetch]: the file is here, or err says why not. With damaged, it
// arrived and was refused.
func (h *Host) Fetched(file roster.File, from string, damaged bool, err error, now time.Duration) []Out {
	h.enter(now)
	p, f := file.Part, h.fetches[file.Part]
	h.busy--
	delete(h.fetches, p)
	switch {
	case err == nil:
		h.files, h.trouble = h.files.With(file), ""
		delete(h.damaged, heldBy{p, h.cfg.Self.Node})
	case damaged:
		h.damaged[heldBy{p, from}] = err.Error()
	case roster.Listed(p.Cut, &h.led.State): // else it was removed meanwhile
		h.trouble = err.Error()
		h.fetches[p] = &fetch{tries: f.tries + 1, again: now + fetchAgain, why: h.trouble}
	}
	return h.changed()
}
