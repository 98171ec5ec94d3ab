package coord

import (
	"fmt"
	"slices"
	"time"

	"tributary/internal/core/ledger"
)

// clients is the part of a coordinator that runs a job with registered clients. Each client is a worker process with
// its own data, so no other process may fill its rank in a round.
type clients struct {
	*core
	store     *proposals
	workers   *workerSet
	shards    *shardReports
	placement *placement
	stop      *stopping
	rounds    *roundState

	clientState
}

// clientState is what one coordinator has collected about the clients. The job's record holds none of it.
type clientState struct {
	numbers    map[string]int // by name, as of decision numbersAt
	numbersAt  uint64
	reviewed   uint64          // the workers' count of changes when no decision about clients was due; 0 after a tick
	short      time.Duration   // since when too few clients are connected for a round to open; 0 if there are enough
	evaluation *evaluation     // nil unless clients are evaluating the model
	removal    *ledger.Removal // nil unless a removal is requested
	steering   steering
	failures   map[string]siteFailure // by name; see isCurrent
	saving     checkpointWait
	badSums    []string // the subjects of the last round's warnings about sums, which the log has
}

// restore starts over from a stored record. The answers to an evaluation went to the previous coordinator. x may be nil.
func (x *clients) restore() {
	if x != nil {
		x.clientState = clientState{}
	}
}

// delay extends the deadline of the evaluation by the excused time. x may be nil.
func (x *clients) delay(excused time.Duration) {
	if x != nil && x.evaluation != nil {
		x.postpone(&x.evaluation.began, excused)
	}
}

// number returns the number of the named client, and reports whether it is registered.
func (x *clients) number(name string) (int, bool) {
	if led := &x.led; x.numbers == nil || x.numbersAt != led.N {
		x.numbers = make(map[string]int, len(led.Clients))
		x.numbersAt = led.N
		for number, name := range led.Clients {
			x.numbers[name] = number
		}
		delete(x.numbers, "")
	}
	number, ok := x.numbers[name]
	return number, ok
}

// refusal returns the reason why w cannot be a client under the number that it asks for, or "" if it can.
func (x *clients) refusal(w *worker) string {
	if why := x.rosterRefusal(w); why != "" {
		return why
	}
	limit := x.cfg.Clients
	number, registered := x.number(w.name)
	switch other := x.led.ClientName(w.asksFor); {
	case registered && (w.asksFor < 0 || w.asksFor == number):
	case registered:
		return fmt.Sprintf("%s is registered as client %d, and cannot become client %d: leave out the number", w.name, number, w.asksFor)
	case slices.Contains(x.led.Study.Banned, w.name):
		return fmt.Sprintf("an operator has removed %s from the job: to take part again, join under another name", w.name)
	case w.asksFor >= limit || w.asksFor < -1:
		return fmt.Sprintf("there is no client %d, because federated.clients is %d: ask for a number from 0 to %d", w.asksFor, limit, limit-1)
	case other != "":
		return fmt.Sprintf("client %d is registered as %s: ask for another number, or join under that name", w.asksFor, other)
	case len(x.numbers) >= limit:
		return fmt.Sprintf("all %d clients that federated.clients allows have registered: join under one of their names, or make room with tributary remove %s SITE", limit, x.cfg.Job)
	}
	return ""
}

// connected returns the process of a client if it can train now, and nil otherwise.
func (x *clients) connected(number int) *worker {
	if w := x.workers.byName[x.led.ClientName(number)]; w != nil && w.alive && w.ready && w.client {
		return w
	}
	return nil
}

// absent returns the set of the client numbers that are not connected or not registered.
func (x *clients) absent() map[int]bool {
	absent := map[int]bool{}
	for number := range x.cfg.Clients {
		if x.connected(number) == nil {
			absent[number] = true
		}
	}
	return absent
}

// available returns the number of connected clients.
func (x *clients) available() (n int) {
	for number := range x.led.Clients {
		if x.connected(number) != nil {
			n++
		}
	}
	return n
}

// tooFew reports whether fewer clients are connected than a round needs.
func (x *clients) tooFew() bool { return x.available() < x.needed() }

// lacksClients reports whether the job cannot continue until more clients connect.
func (x *clients) lacksClients(now time.Duration) bool {
	return x.tooFew() && (!x.led.Open || x.awaitsLost(now))
}

// lost reports whether a client has left or has been silent for too long. A client whose process is being replaced is
// not lost, and neither is one that a new coordinator has not heard from yet.
func (x *clients) lost(number int, now time.Duration) bool {
	w := x.workers.byName[x.led.ClientName(number)]
	if w == nil {
		return x.led.ClientName(number) == "" || x.workers.timedOut(&worker{seen: x.started}, now)
	}
	return w.left || !w.alive && now-w.seen > x.cfg.WorkerTimeout
}

// tick runs the timers for clients.
func (x *clients) tick(now time.Duration) {
	x.reviewed = 0
	switch {
	case !x.lacksClients(now):
		x.short = 0
	case x.short == 0:
		x.short = max(now, 1)
	}
	x.tickSteering(now)
	x.tickEvaluation(now)
}

// dueChange returns the decision that follows from the clients that have come or gone, or nil: it registers new clients,
// or gives a client's rank in the open round to its new process.
func (x *clients) dueChange(now time.Duration) *ledger.Decision {
	if x.reviewed == x.workers.moves {
		return nil
	}
	x.failLost(now)
	if d := x.dueRegister(); d != nil {
		return d
	}
	if d := x.dueReplace(); d != nil {
		return d
	}
	x.reviewed = x.workers.moves
	return nil
}

// dueRegister returns the decision that gives new clients their numbers, or nil. Clients that ask for a number come
// first, and the others get the lowest free numbers.
func (x *clients) dueRegister() *ledger.Decision {
	var asking, others []*worker
	for _, w := range x.workers.order {
		switch _, registered := x.number(w.name); {
		case registered || !w.alive || !w.client || x.refusal(w) != "":
		case w.asksFor >= 0:
			asking = append(asking, w)
		default:
			others = append(others, w)
		}
	}
	if len(asking)+len(others) == 0 {
		return nil
	}
	d, names, free := &ledger.Decision{Kind: ledger.Register}, resize(x.led.Clients, x.cfg.Clients), 0
	for _, w := range slices.Concat(asking, others) {
		for free < len(names)-1 && names[free] != "" {
			free++
		}
		number := w.asksFor
		if number < 0 {
			number = free
		}
		if names[number] == "" && len(d.Registers) < ledger.MaxRegistrations { // Otherwise its next heartbeat settles it.
			names[number] = w.name
			d.Registers = append(d.Registers, ledger.Registration{Name: w.name, Number: number})
		}
	}
	return d
}

// failLost tells the straggler policy which clients of the open round are lost, and which of those have returned.
func (x *clients) failLost(now time.Duration) {
	if !x.led.Open {
		return
	}
	for rank, number := range x.led.Round.Clients {
		if x.lost(number, now) || !x.led.In(rank) || x.removed(rank) {
			x.rounds.markLost(rank)
		} else if x.rounds.members.Lost(rank) && x.connected(number) != nil {
			x.rounds.markBack(rank, now)
		}
	}
}

// dueReplace returns a rank assignment in which the new processes of the open round's clients replace the old ones, or
// nil if nothing changes. If ranks take turns to push, it also marks lost clients as out, so that they block no others.
func (x *clients) dueReplace() *ledger.Decision {
	led := &x.led
	if !led.Open || x.cfg.SecureSum != nil {
		return nil
	}
	ranks, out := slices.Clone(led.Ranks), resize(led.Out, len(led.Ranks))
	for rank, number := range led.Round.Clients {
		if w := x.connected(number); w != nil && !x.removed(rank) {
			ranks[rank], out[rank] = ledger.Member{Worker: w.name, Incarnation: w.inc}, false
		} else if x.cfg.Tickets > 0 && x.rounds.members.Lost(rank) {
			out[rank] = true
		}
	}
	if slices.Equal(ranks, led.Ranks) && slices.Equal(out, resize(led.Out, len(out))) {
		return nil
	}
	return &ledger.Decision{Kind: ledger.View, View: led.View + 1, Ranks: ranks, Out: out}
}

// dueStart returns the next decision before the job's first timeline, or nil. The job waits for its clients without a
// time limit, because sites start independently of each other.
func (x *clients) dueStart(now time.Duration) *ledger.Decision {
	if d := x.dueChange(now); d != nil || x.tooFew() {
		return d
	}
	if x.led.View == 0 {
		d := &ledger.Decision{Kind: ledger.View, View: 1}
		d.Ranks, d.Out = x.assign(nil)
		return d
	}
	return x.placement.beginFirst(now)
}

// dueOpen returns the decision that opens a round with a sample of the connected clients, or with those that
// the steering process has chosen. It returns nil while the job waits for either.
func (x *clients) dueOpen(now time.Duration) *ledger.Decision {
	choice, chosen := x.choice()
	if !x.mayOpen(now) || !chosen {
		return nil
	}
	invited, counted := x.cfg.Registration.Sample(x.available())
	d := x.rounds.members.OpeningWithout(x.absent(), invited, counted)
	if choice != nil {
		d = x.rounds.members.ChosenOpening(choice)
	}
	if x.cfg.Privacy != nil {
		d = x.rounds.privateOpening(x.absent())
		if d == nil {
			return nil
		}
	}
	d.Ranks, d.Out = x.assign(d.Round.Clients)
	d.Round.Sessions = x.sessionKeys(d.Round.Clients)
	return d
}

// mayOpen reports whether enough clients are connected for a round. A new coordinator first gives the registered clients
// time to rejoin.
func (x *clients) mayOpen(now time.Duration) bool {
	rejoining := now-x.started < min(rejoinTime, x.cfg.WorkerTimeout) && slices.ContainsFunc(x.led.Clients, func(name string) bool {
		w := x.workers.byName[name]
		return name != "" && (w == nil || !w.left && !(w.ready && w.client))
	})
	return !x.tooFew() && !(rejoining && x.store.inherited > 0)
}

// assign gives each of the clients, which must be connected, one rank. out marks the remaining ranks as unused.
func (x *clients) assign(numbers []int) (ranks []ledger.Member, out []bool) {
	ranks = make([]ledger.Member, x.cfg.Ranks)
	for rank, number := range numbers {
		w := x.connected(number)
		ranks[rank] = ledger.Member{Worker: w.name, Incarnation: w.inc}
	}
	if unused := len(ranks) - len(numbers); unused > 0 {
		out = append(make([]bool, len(numbers)), slices.Repeat([]bool{true}, unused)...)
	}
	return ranks, out
}
