package host

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/server/place"
	"tributary/internal/server/roster"
)

// Every server derives from the same heartbeats which server should copy a file, so copies need no instructions and are
// made even without a coordinator.
const (
	mostFetches = 4 // concurrent fetches
	fetchAgain  = 500 * time.Millisecond
	listEvery   = 2 * time.Second // operators may move files by hand
	// backlog is the number of checkpoints that may wait for copies before some are skipped. Training never waits for a
	// copy.
	backlog = 4
)

type copies struct {
	files    roster.Files // in this server's folder
	listed   bool
	listedIn uint64        // the timeline for which files was listed
	listAt   time.Duration // when to list the folder again
	lookAt   time.Duration // when to look again for files to fetch
	wanted   wantedParts
	fetches  map[ledger.Part]*fetch
	busy     int                  // number of fetches in progress
	damaged  map[heldBy]string    // unusable files, with the reason
	corrupt  map[ledger.Part]bool // whether the last read of a local file has found it damaged
	trouble  string               // why the last fetch failed
}

type heldBy struct {
	ledger.Part
	node string
}

// fetch is the state of a file transfer that is in progress or has failed.
type fetch struct {
	busy  bool
	tries int
	again time.Duration
	why   string
}

func (h *Host) list() {
	h.listAt = h.now + listEvery
	h.out(Out{Kind: List})
}

// Listed gives the host the checkpoint files in the server's folder that [roster.Listed] selects in the given timeline.
// The driver calls it in response to [List], and when a shard has saved a file.
func (h *Host) Listed(timeline uint64, files roster.Files, now time.Duration) []Out {
	h.enter(now)
	h.noticeFiles(files)
	h.files, h.listed, h.listedIn = files, true, timeline
	return h.changed()
}

// changed finishes a call that has changed the server's files: it advertises them in a heartbeat and returns the
// outputs.
func (h *Host) changed() []Out {
	if h.read && !h.Asleep() {
		h.describeSelf()
	}
	return h.settle()
}

// usable returns the local checkpoint files that are not known to be damaged.
func (h *Host) usable() roster.Files {
	if len(h.damaged) == 0 {
		return h.files
	}
	return slices.DeleteFunc(slices.Clone(h.files), func(f roster.File) bool { return h.damaged[heldBy{f.Part, h.cfg.Self.Node}] != "" })
}

// holders returns the live servers whose file for checkpoint part p is not known to be damaged.
func (h *Host) holders(p ledger.Part) []string {
	return slices.DeleteFunc(h.servers.Holders(p, &h.led.State, h.now), func(node string) bool { return h.damaged[heldBy{p, node}] != "" })
}

// Hears reports whether the named server is alive.
func (h *Host) Hears(node string) bool { return h.servers.Get(node).Alive(h.now) }

// HearsFit reports whether the named server is alive, and reports no fault of its disk or its link.
func (h *Host) HearsFit(node string) bool {
	return h.Hears(node) && !h.servers.Get(node).Is(roster.Unfit)
}

// kept returns the number of live servers that hold checkpoint part p and are not leaving.
func (h *Host) kept(p ledger.Part) int { return h.staying(h.holders(p)) }

// staying returns the number of the named servers that are alive and not leaving.
func (h *Host) staying(nodes []string) (n int) {
	for _, node := range nodes {
		if h.servers.Get(node).KeepsCopies(h.now) {
			n++
		}
	}
	return n
}

func (h *Host) parts(id ledger.CheckpointID) []ledger.Part {
	parts := make([]ledger.Part, h.led.Parts(id, h.cfg.Shards))
	for k := range parts {
		parts[k] = ledger.Part{Cut: id, Shard: k}
	}
	return parts
}

// copying reports whether the server is fetching files without errors so far, or is auditing the copies of a finished
// job.
func (h *Host) copying() bool {
	return h.busy > 0 && h.trouble == "" && h.unfit == "" || h.led.Finished && h.now < h.audits
}

// copy starts fetching the checkpoint files that this server should hold a copy of, the most urgent first.
func (h *Host) copy() {
	if !h.listed || h.cfg.OneMachine || h.flags&(roster.Leaving|roster.Unfit|roster.Departs) != 0 {
		return
	}
	if h.now >= h.lookAt {
		h.lookAt = h.now + roster.BeatEvery
		h.refreshWanted()
		maps.DeleteFunc(h.fetches, func(_ ledger.Part, f *fetch) bool { return !f.busy && h.now > f.again+listEvery }) // no longer needed
	} else if !h.wanted.changed {
		return
	}
	h.wanted.changed = false
	if len(h.wanted.parts) == 0 || h.busy >= mostFetches {
		return
	}
	for _, id := range h.copied() {
		for _, p := range h.wanted.of(id) {
			if h.busy < mostFetches && h.myCopy(p) { // The servers may have changed since the last look.
				h.fetch(p)
			}
		}
	}
}

// copied returns the checkpoints whose files should have copies now, the most urgent first.
func (h *Host) copied() []ledger.CheckpointID {
	checkpoints := h.pending()
	if h.servers.Gathered(h.now) {
		for _, id := range slices.Backward(roster.Guarded(&h.led.State)) {
			checkpoints = append(checkpoints, id)
		}
		checkpoints = append(checkpoints, ledger.CheckpointID{})
		if h.beingDrained() { // otherwise checkpoints that were abandoned and then deleted would reappear
			checkpoints = append(checkpoints, h.led.Left...)
		}
	}
	return checkpoints
}

// pending returns the checkpoints that are not recorded yet and should be copied. If there are more than backlog, it
// returns only one: the newest whose copying has begun, or else the newest complete one.
func (h *Host) pending() (checkpoints []ledger.CheckpointID) {
	for id := range h.servers.Checkpoints() {
		pastStop := h.led.Stopped && id.Step > h.led.StopAt // A stop in place has replaced it.
		if roster.Pending(id, &h.led.State) && !pastStop {
			checkpoints = append(checkpoints, id)
		}
	}
	slices.SortFunc(checkpoints, func(a, b ledger.CheckpointID) int { return cmp.Compare(a.Step, b.Step) })
	if len(checkpoints) <= backlog {
		return checkpoints
	}
	var begun, newest []ledger.CheckpointID
	for i, id := range checkpoints {
		least, most := roster.Copies, 0
		for _, p := range h.parts(id) {
			n := len(h.holders(p))
			least, most = min(least, n), max(most, n)
		}
		if least > 0 {
			newest = checkpoints[i : i+1]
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

// myCopy reports whether this server should fetch checkpoint part p: the part has too few copies, and this server ranks
// high enough among the candidates. A server whose fetches fail keeps trying, but the others do not count on it.
func (h *Host) myCopy(p ledger.Part) bool {
	if _, paired := h.led.Backup(p.Shard); paired && roster.Pending(p.Cut, &h.led.State) {
		return false // The backup writes the second copy, and both files must be kept if they differ.
	}
	me, holders := h.cfg.Self.Node, h.holders(p)
	if len(holders) == 0 || slices.Contains(holders, me) {
		return false
	}
	// Every server does this for every new file, so it stops as soon as the answer is known.
	lacks := roster.Copies - h.staying(holders)
	if lacks == roster.Copies { // The link of a server that leaves carries each file once, and the receiver passes it on.
		lacks = 1
	}
	takes := (*roster.Server).KeepsCopies
	if lacks == 0 && h.mayTakeThirdCopy(p.Cut) {
		lacks = 1
		takes = (*roster.Server).TakesThirdCopies
	}
	for _, s := range h.servers.All() {
		if lacks <= 0 {
			return false
		}
		if s.Node != me && takes(s, h.now) && s.Trouble == "" && !slices.Contains(holders, s.Node) && place.Precedes(h.cfg.Job, uint64(p.Shard), s.Node, me) {
			lacks--
		}
	}
	return lacks > 0 && h.conflict(p, holders) == nil
}

// mayTakeThirdCopy reports whether checkpoint id should get third copies now, and this server has room for them. While a
// server leaves, the links are left to the copies that it waits for.
func (h *Host) mayTakeThirdCopy(id ledger.CheckpointID) bool {
	if !h.cfg.ThirdCopy || h.flags&roster.LowDisk != 0 || roster.Pending(id, &h.led.State) {
		return false
	}
	return !slices.ContainsFunc(h.servers.All(), func(s *roster.Server) bool { return s.Alive(h.now) && s.Is(roster.Leaving|roster.Departs) })
}

// fetch starts a transfer of checkpoint part p, unless one is running or waiting to retry, and returns its state. Each
// attempt uses the next server that holds the part.
func (h *Host) fetch(p ledger.Part) *fetch {
	f := h.fetches[p]
	if f == nil {
		f = &fetch{}
		h.fetches[p] = f
	}
	if !f.busy && h.now >= f.again {
		from := h.sources(p, f.tries)
		h.out(Out{Kind: Fetch, Part: p, From: from[(p.Shard+f.tries)%len(from)]})
		f.busy = true
		h.busy++
	}
	return f
}

// sources returns the servers to ask for part p after some failed attempts: first those that stay, then the fit ones,
// and then all.
func (h *Host) sources(p ledger.Part, tries int) []string {
	for _, avoided := range []roster.Flag{roster.Unfit | roster.Leaving | roster.Departs, roster.Unfit} {
		if from := slices.DeleteFunc(h.holders(p), func(node string) bool { return h.servers.Get(node).Is(avoided) }); tries < len(from) {
			return from
		}
	}
	return h.holders(p)
}

// Fetched gives the host the result of a [Fetch] from the named server; err is nil on success. damaged is true if the
// file arrived but failed verification.
func (h *Host) Fetched(file roster.File, from string, damaged bool, err error, now time.Duration) []Out {
	h.enter(now)
	p, f := file.Part, h.fetches[file.Part]
	h.busy--
	delete(h.fetches, p)
	switch {
	case err == nil:
		h.files, h.trouble = h.files.With(file), ""
		delete(h.damaged, heldBy{p, h.cfg.Self.Node})
		delete(h.corrupt, p)
	case damaged:
		h.damaged[heldBy{p, from}] = err.Error()
	case roster.Listed(p.Cut, &h.led.State): // otherwise the checkpoint was removed in the meantime
		h.trouble = err.Error()
		h.fetches[p] = &fetch{tries: f.tries + 1, again: now + fetchAgain, why: h.trouble}
	}
	h.examine(p)
	return h.changed()
}
