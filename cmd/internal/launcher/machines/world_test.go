package machines

import (
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// world runs the agreements of launchers in virtual time, on one goroutine. It has models of the network, of the
// folders, of the job (world_job_test.go), and of what launchers do with their duties.
type world struct {
	t       *testing.T
	draw    *rand.Rand
	now     time.Duration
	list    List // with the latest machine that was started for each place
	shared  bool
	least   int    // --min-machines
	brokers int    // that the run must have
	config  Config // the flags

	launchers      []*launcher // that have not exited
	notes          map[string]Note
	skews          map[string]time.Duration
	cuts           map[[2]string]time.Duration // until when two hosts cannot reach each other
	disks          map[string]*disk
	jobs           map[int64]*modelJob // by store
	resumedAt      int                 // the step at which the job was last resumed
	mostStores     int                 // that have trained at the same time
	damagesBackups bool                // Local backups yield no parts.
	copyTime       time.Duration       // how long a server needs to pass on one part
	startTime      time.Duration       // how long a broker and a server need to start
	away           []int               // the places of the machines that have not come yet
	stores         map[int64]*modelStore
	met            map[string]Met // by host
	run            int64
	history        []string
}

type launcher struct {
	*agreement
	host        string
	began       time.Duration
	sockets     []*socket
	wakes       time.Duration // It is frozen until then.
	busy        time.Duration // It takes its next step then.
	ticked      time.Duration
	term        int64 // the last one that the world has seen
	exited      bool
	signalled   bool
	signalledAt time.Duration
	copiedAt    time.Duration // when its server last passed on a part, or had none to pass on
	admittedAt  time.Duration
	fetchedAt   time.Duration // when it last fetched a file, or had none to fetch
	fetched     int64         // by all launchers, as a departing one has last seen it
	progressed  time.Duration // when that last changed
	messages    int           // that it has sent and received
	pings       int
	dials       int
}

// socket is one end of a connection.
type socket struct {
	owner *launcher
	link  *link // nil until it is accepted
	peer  *socket
	inbox []packet
}

type packet struct {
	due     time.Duration
	message *message // nil closes the connection
}

const instant = 50 * time.Millisecond

func newWorld(t *testing.T, seed uint64, size int) *world {
	w := &world{t: t, draw: rand.New(rand.NewPCG(seed, 0)), notes: map[string]Note{}, skews: map[string]time.Duration{},
		disks: map[string]*disk{}, jobs: map[int64]*modelJob{}, stores: map[int64]*modelStore{}, met: map[string]Met{},
		cuts: map[[2]string]time.Duration{}, config: Config{Wait: 30 * time.Second, Limit: 5 * time.Minute, UntilFinished: true}}
	w.brokers = []int{1: 1, 2: 1, 3: 3, 4: 3, 5: 5}[min(size, 5)]
	for range size {
		w.list = append(w.list, w.newHost())
	}
	return w
}

// storeEarlierRun gives the machines the folders of a run of release 0.8.0.
func (w *world) storeEarlierRun() {
	w.brokers = min(w.brokers, 3)
	w.run = 1
	w.jobs[1] = &modelJob{known: true, end: Stopped, run: 1}
	plan := Plan{Run: 1, Store: 1, Size: len(w.list), Trainers: len(w.list), Ranks: 1}
	for place := range w.list {
		w.notes[w.folder(Machine{List: w.list, Place: place})] = Note{Plan: plan, End: Stopped, Term: 2}
		w.storeOf(1).filled[w.folder(Machine{List: w.list, Place: place})] = true
	}
}

func (w *world) hasBroker(l *launcher) bool { return l.cfg.Place < w.brokers }

func (w *world) majority() int { return w.brokers/2 + 1 }

func hostNumber(n int) string { return fmt.Sprint("h", n) }

func (w *world) newHost() string {
	host := hostNumber(len(w.skews))
	w.skews[host] = w.upTo(time.Hour)
	return host
}

func (w *world) upTo(d time.Duration) time.Duration { return time.Duration(w.draw.Int64N(int64(d))) }

func (w *world) log(format string, args ...any) {
	w.history = append(w.history, fmt.Sprintf("%v: ", w.now)+fmt.Sprintf(format, args...))
}

func (w *world) fail(format string, args ...any) {
	w.t.Helper()
	shown := 60
	if testing.Verbose() {
		shown = len(w.history) + len(w.launchers)
	}
	for _, l := range w.launchers {
		w.log("%s is %s, must %s, knows %v, and waits for %q", l.host, l.own.Phase, l.status.Duty, l.hosts, l.status.Awaited)
	}
	w.t.Fatalf("%s\n%s", fmt.Sprintf(format, args...), strings.Join(w.history[max(0, len(w.history)-shown):], "\n"))
}

func (w *world) folder(m Machine) string {
	if w.shared {
		return fmt.Sprint(m.Place)
	}
	return fmt.Sprint(m.Name(), "/", m.Place)
}

func (w *world) holding(m Machine) (h Holding) {
	own, has := w.notes[w.folder(m)]
	notes := map[int]Note{}
	for path, note := range w.notes {
		if w.shared || strings.HasPrefix(path, m.Name()+"/") {
			notes[len(notes)] = note
		}
	}
	h = latestHolding(notes)
	h.Own, h.Store, h.Term = has, own.Term > 0 && m.Place < w.brokers && !own.EmptyBroker && own.Plan.Store == h.Plan.Store, own.Term
	h.StoppedTerm = own.StoppedTerm
	return h
}

func (w *world) start(list List, place int) *launcher {
	cfg := w.config
	cfg.Machine = Machine{List: slices.Clone(list), Place: place}
	cfg.Notes = map[int]Note{place: w.notes[w.folder(cfg.Machine)]}
	l := &launcher{host: list[place], began: w.now}
	l.agreement = newAgreement(cfg, State{Process: Process{Started: int64(w.now + w.skews[l.host]), Processes: 1, Ranks: 1, MinMachines: w.least},
		Launch: Launch{Locked: true}})
	w.launchers = append(w.launchers, l)
	w.log("%s starts with %v", l.host, list)
	return l
}

func (w *world) startAll() (all []*launcher) {
	for place := range w.list {
		all = append(all, w.start(w.list, place))
	}
	return all
}

// replace starts a new machine for a place.
func (w *world) replace(place int) *launcher {
	w.list[place] = w.newHost()
	return w.start(w.list, place)
}

// losePower ends a launcher, and closes no connection.
func (w *world) losePower(l *launcher) {
	w.log("%s ends in phase %s: %v", l.host, l.own.Phase, l.status.Cause)
	l.exited = true
	w.launchers = slices.DeleteFunc(slices.Clone(w.launchers), func(other *launcher) bool { return other == l })
}

func (w *world) kill(l *launcher) {
	for _, s := range l.sockets {
		w.post(s, nil)
	}
	w.losePower(l)
}

func (w *world) signal(l *launcher) {
	w.log("%s gets a signal", l.host)
	l.signalled = true
	l.signalledAt = w.now
	if l.own.Stays() && l.status.Duty == Work {
		l.update(Leaves().Apply)
	} else if l.own.In(Meeting, Starting) {
		w.end(l)
	} else {
		l.update(Noticed().Apply)
	}
}

func (w *world) freeze(l *launcher, d time.Duration) {
	w.log("%s freezes for %v", l.host, d)
	l.wakes = w.now + d
}

func (w *world) cut(a, b string, d time.Duration) {
	if a != b {
		w.log("%s and %s are cut off for %v", a, b, d)
		w.cuts[pairOf(a, b)] = w.now + d
	}
}

func pairOf(a, b string) [2]string { return [2]string{min(a, b), max(a, b)} }

// healed returns the time from which two launchers can talk.
func (w *world) healed(a, b *launcher) time.Duration {
	return max(a.wakes, b.wakes, w.cuts[pairOf(a.host, b.host)])
}

func (w *world) find(meets func(*launcher) bool) *launcher {
	if i := slices.IndexFunc(w.launchers, meets); i >= 0 {
		return w.launchers[i]
	}
	return nil
}

func (w *world) at(place int) *launcher {
	return w.find(func(l *launcher) bool { return l.cfg.Place == place })
}

func (w *world) post(from *socket, m *message) {
	if from.peer != nil {
		from.peer.inbox = append(from.peer.inbox, packet{w.now + w.upTo(instant*3/2), m})
	}
}

func (l *launcher) count(m *message) {
	l.messages++
	if m.isPing() {
		l.pings++
	}
}

// deliver passes on what has arrived, and reports whether that needs a tick.
func (w *world) deliver(l *launcher) (news bool) {
	now := w.now - l.began
	for _, s := range l.sockets {
		if s.link == nil {
			s.link, news = l.accept(now), true
		}
		for ; len(s.inbox) > 0 && s.inbox[0].due <= w.now && (s.peer == nil || w.healed(l, s.peer.owner) <= w.now); s.inbox = s.inbox[1:] {
			if m := s.inbox[0].message; m == nil {
				l.disconnect(s.link, io.EOF, now)
				news = true
			} else {
				l.count(m)
				l.receive(s.link, *m, now)
				news = news || !m.isPing()
			}
		}
	}
	return news
}

func (w *world) do(l *launcher, act action) {
	i := slices.IndexFunc(l.sockets, func(s *socket) bool { return s.link == act.link })
	switch {
	case act.send != nil:
		l.count(act.send)
		w.post(l.sockets[i], act.send)
	case act.close:
		w.post(l.sockets[i], nil)
		l.sockets = slices.Delete(l.sockets, i, i+1)
	default:
		l.dials++
		s := &socket{owner: l, link: act.link}
		l.sockets = append(l.sockets, s)
		switch to := w.find(func(x *launcher) bool { return x.host == act.dial }); {
		case to == nil:
			l.disconnect(s.link, os.ErrDeadlineExceeded, l.now)
		case w.healed(l, to) > w.now:
			s.inbox = []packet{{due: w.now + dialTimeout}}
		default:
			s.peer = &socket{owner: to, peer: s}
			to.sockets = append(to.sockets, s.peer)
		}
	}
}

func (w *world) step() {
	if w.now += instant; w.now%stepTime == 0 {
		w.checkSides()
		w.fillBrokers()
		w.advanceJobs()
	}
	for _, l := range w.launchers {
		if l.wakes > w.now {
			continue
		}
		if w.deliver(l) || l.stale || w.now-l.ticked >= tickEvery {
			l.ticked = w.now
			for _, act := range l.tick(w.now - l.began) {
				w.do(l, act)
			}
		}
		if l.own.Term != l.term {
			l.term, l.admittedAt = l.own.Term, w.now
			w.checkAdmission(l)
			w.remember(l)
		}
		if w.now >= l.busy {
			w.obey(l)
			l.busy = w.now + w.upTo(time.Second)
		}
	}
}

func (w *world) remember(l *launcher) {
	w.notes[w.folder(l.cfg.Machine)] = l.status.Note(l.cfg.Machine)
}

// checkAdmission checks a launcher that has just got a plan.
func (w *world) checkAdmission(l *launcher) {
	w.log("%s gets place %d, with the store %d", l.host, l.cfg.Place, l.own.Plan.Store)
	if w.run != 0 && w.run != l.own.Plan.Run {
		w.checkSecondRun(l)
		return
	}
	if !l.own.Plan.BeganWithPart { // Otherwise two plans may compete, until one has a job.
		w.run = l.own.Plan.Run
	}
	if got := l.own.Plan.BrokerCount(); got != w.brokers || l.view.Brokers() != got {
		w.fail("%s plans %d brokers and counts %d, want %d", l.host, got, l.view.Brokers(), w.brokers)
	}
	for _, old := range w.launchers {
		if old == l || old.cfg.Place != l.cfg.Place || !old.own.hasStarted() || old.own.Store != l.own.Store {
			continue
		}
		witnesses := 0
		for _, b := range w.launchers {
			if w.hasBroker(b) && b.cfg.Place != l.cfg.Place && w.now < max(b.began, w.healed(old, b))+dialTimeout+2*pingEvery {
				witnesses++
			}
		}
		if witnesses < w.majority() || old.own.Term > l.own.Term { // See TestOneOfTwoLaunchersWithOneTermEnds.
			w.fail("%s has displaced %s, which only %d brokers miss, or which has a later term", l.host, old.host, witnesses)
		}
	}
}

// obey takes a launcher's next step.
func (w *world) obey(l *launcher) {
	holdsLock := func(x *launcher) bool { return !x.own.Locked && w.folder(x.cfg.Machine) == w.folder(l.cfg.Machine) }
	if l.own.hasPlan() {
		w.remember(l)
	}
	w.fetch(l)
	w.listFiles(l)
	if l.own.Job != "" {
		delete(w.met, l.host)
	} else if l.status.Accepted && l.own.KnownRun != 0 && l.own.isNew() {
		w.met[l.host] = Met{Run: l.own.KnownRun, Replaces: l.own.Replaces}
	}
	switch duty := l.status.Duty; {
	case l.own.Departs:
		w.serveFiles(l)
	case duty == Exit && l.own.GivesWayTo.Host != "":
		w.giveWay(l)
	case duty == Exit, duty == HandOver && w.hasCopies(l), duty == Return && l.signalled:
		w.end(l)
	case duty == Copy && w.hasCopies(l):
		l.update(CopiesEnded().Apply)
	case duty == HandOver, duty == Copy:
	case duty == Return:
		w.log("%s returns from phase %s", l.host, l.own.Phase)
		l.meetAgain(w.holding(l.cfg.Machine))
	case l.own.Locked && w.find(holdsLock) == nil:
		l.update(func(s *State) { s.Locked, s.Holds = false, w.holding(l.cfg.Machine) })
		if met := w.met[l.host]; met.Run != 0 && l.own.isNew() {
			l.update(func(s *State) { s.KnownRun, s.Replaces = met.Run, met.Replaces })
		}
	case duty == Stop && (!l.view.HasMajority() || l.view.Any(func(s State) bool { return s.LacksParts })):
		l.finish("", l.own.Error != "")
	case duty == Wait || !w.reachesStore(l):
	case duty == Stop:
		l.finish(w.stopJob(l), l.own.Error != "")
	default:
		w.work(l)
	}
}

func (w *world) work(l *launcher) {
	opener, awaited := l.view.Opener(!w.jobOf(l).known)
	switch phase := l.own.Phase; {
	case phase == Starting && w.hasBroker(l) && !w.isFilled(l):
	case l.own.EmptyBroker:
		l.update(BrokerCaughtUp().Apply)
		l.refresh()
	case phase == Starting && w.now < l.admittedAt+w.startTime:
	case phase == Starting:
		l.update(PartsStarted().Apply)
	case phase == Ready && l.view.Any(func(s State) bool { return s.Job != "" }):
		l.update(func(s *State) { s.Phase, s.Job = Training, "fit" })
	case phase == Ready && opener == l.cfg.Place && awaited == nil:
		if w.openJob(l) {
			w.run = cmp.Or(w.run, l.own.Plan.Run)
			l.update(func(s *State) { s.Opens, s.Job, s.KnownRun = true, "fit", s.Plan.Run })
		}
	case phase == Training && w.jobOf(l).end != "":
		l.update(ScriptsEnded(Outcome{}).Apply)
	}
}

func (w *world) pass(d time.Duration) {
	for end := w.now + d; w.now < end; {
		w.step()
	}
}

func (w *world) await(what string, within time.Duration, holds func() bool) {
	w.t.Helper()
	for end := w.now + within; !holds(); w.step() {
		if w.now > end {
			w.fail("waited %v in vain for %s", within, what)
		}
	}
}

// trains reports whether each place that is not away has one launcher, which trains with the same store and hears all others.
func (w *world) trains() bool {
	present := len(w.list) - len(w.away)
	return w.job().end == "" && len(w.launchers) == present && w.find(func(l *launcher) bool {
		first := w.launchers[0]
		return len(l.view.In(Training)) < present || l.status.Duty != Work || l.stale || l.own.Reached < w.brokers-w.brokersAway() ||
			l.own.LacksParts || l.own.Plan.Store != first.own.Plan.Store || !slices.Equal(l.hosts, first.hosts)
	}) == nil
}

func (w *world) awaitTraining() {
	w.t.Helper()
	w.await("all machines to train", time.Minute, w.trains)
}

// exits waits for a launcher's end, whose cause must contain the text.
func (w *world) exits(l *launcher, within time.Duration, text string) {
	w.t.Helper()
	w.await("the end of "+l.host, within, func() bool { return l.exited })
	if got := fmt.Sprint(l.status.Cause); !strings.Contains(got, text) {
		w.fail("%s has ended with %q, want %q", l.host, got, text)
	}
}
