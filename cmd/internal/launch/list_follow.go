package launch

import (
	"context"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/machines"
	"tributary/job"
	"tributary/watch"
)

// announcer prints one line for each event of a run, and remembers which machines have led.
type announcer struct {
	machine machines.Machine
	out     *console

	mu      sync.Mutex // guards the following fields
	last    machines.View
	printed map[string]bool // events of the jobs
	led     []string
	away    map[int]bool // the places that were empty while this machine took part
	since   time.Time    // Earlier events belong to the start, of which other lines tell.
}

func newAnnouncer(m machines.Machine, out *console, plan machines.Plan, notes map[int]machines.Note) *announcer {
	n := &announcer{machine: m, out: out, printed: map[string]bool{}, away: map[int]bool{}}
	if own := notes[m.Place]; own.Plan.Run == plan.Run {
		n.led = own.Led
	}
	return n
}

// leaders returns the names of the machines on which a script has led.
func (n *announcer) leaders() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.led)
}

// update prints what has changed since the last call.
func (n *announcer) update(peers *machines.Peers) {
	n.mu.Lock()
	defer n.mu.Unlock()
	v := peers.View()
	own := v[n.machine.Place]
	if own.Job == "" {
		n.since = time.Now()
	}
	for place, s := range v {
		for _, name := range s.Led {
			if !slices.Contains(n.led, name) {
				n.led = append(n.led, name)
			}
		}
		for _, e := range s.Events {
			key := e.Time.UTC().String() + e.Text
			if !n.printed[key] && own.Job != "" && e.Time.After(n.since) {
				n.printed[key] = true
				n.out.say("%s", n.withNames(e.Text))
			}
		}
		if n.last != nil && place != n.machine.Place && own.In(machines.Training, machines.Serving) {
			n.sayChange(place, n.last[place], s)
		}
	}
	n.last = v
}

func (n *announcer) sayChange(place int, was, is machines.State) {
	name := n.machine.List[place]
	if is.In(machines.Absent, machines.Meeting) {
		n.away[place] = true
	}
	switch {
	case is.Stops && !was.Stops:
		n.out.say("%s stops the job at a checkpoint", name)
	case is.Phase == machines.Absent && was.Phase == machines.Leaving && !was.Stops:
		n.out.say("%s has left", name)
	case is.Phase == machines.Absent && was.Stays():
		n.out.say("%s does not answer; the same command there brings it back", name)
	case is.Stays() && n.away[place]:
		delete(n.away, place)
		n.out.say("%s has joined", name)
	case is.Failed && !was.Failed:
		n.out.say("the script has failed on %s", name)
	}
}

var serverName = regexp.MustCompile(`\bps-[0-9]+\b`)

// withNames adds the name of its machine to each server in text.
func (n *announcer) withNames(text string) string {
	return serverName.ReplaceAllStringFunc(text, func(server string) string {
		number, _ := strconv.Atoi(server[len("ps-"):])
		if number < 1 || number > len(n.machine.List) {
			return server
		}
		return server + " on " + n.machine.List[number-1]
	})
}

// followMachines prints the events of the machines until ctx ends.
func (m *listed) followMachines(ctx context.Context) error {
	for admin.Sleep(ctx, 2*lookEvery) {
		m.announcer.update(m.peers)
	}
	return nil
}

const (
	// sharedEvents is the number of events that a launcher's state holds.
	sharedEvents = 8
	// longWait is the number of seconds after which the consoles say that a job waits for a server or a checkpoint.
	longWait = 20
)

// followJobs looks after the jobs until ctx ends, while this is the first machine that stays. It shares their events
// with the other launchers, and gives shards to machines that have returned.
func (m *listed) followJobs(ctx context.Context) error {
	marks := map[string]watch.Mark{}
	waits := map[string]string{}
	for admin.Sleep(ctx, time.Second) {
		if v := m.peers.View(); v.First(machines.State.Stays) != m.Place || v.Any(machines.State.Ends) {
			continue
		}
		turn, cancel := context.WithTimeout(ctx, 3*time.Second)
		recs, _ := admin.Jobs(turn, m.cluster.auth) // After any error, the next turn tries again.
		for _, rec := range recs {
			marks[rec.Name] = m.shareHistory(turn, rec, marks[rec.Name])
			if s, err := admin.StatusOf(turn, m.cluster.link.NATS(), rec); err == nil {
				waits[rec.Name] = m.shareWait(&s, waits[rec.Name])
				m.rebalance(turn, rec, &s)
			}
		}
		cancel()
	}
	return nil
}

// shareHistory shares a job's rollbacks and failovers since the mark, and returns the next mark.
func (m *listed) shareHistory(ctx context.Context, rec *job.Record, mark watch.Mark) watch.Mark {
	history, err := admin.HistoryOf(ctx, m.cluster.link.NATS(), rec, mark)
	if err != nil {
		return mark
	}
	for _, e := range history.Events {
		if e.Kind == watch.Rollback || e.Kind == watch.FailedOver {
			m.shareEvent(e)
		}
	}
	return history.Next
}

// shareWait shares a long wait for a server or a checkpoint, unless it is the one that was shared last, and returns it.
func (m *listed) shareWait(s *watch.Status, shared string) string {
	w := s.WaitingFor
	if w == nil || w.Seconds < longWait || w.Progressing() || w.Kind != watch.ForServer && w.Kind != watch.ForCheckpoint {
		return ""
	}
	if w.Text != shared {
		m.shareEvent(watch.Event{Time: time.Now(), Text: "the job waits for " + w.Text})
	}
	return w.Text
}

func (m *listed) shareEvent(e watch.Event) {
	m.peers.Update(func(s *machines.State) {
		kept := s.Events[max(0, len(s.Events)+1-sharedEvents):]
		s.Events = append(slices.Clone(kept), e)
	})
}

// rebalance asks a running job to spread its shards, if a machine that should hold some has none.
func (m *listed) rebalance(ctx context.Context, rec *job.Record, s *watch.Status) {
	takesShards := func(x machines.State) bool { return x.Stays() && (x.Processes == 0 || !m.plan.TrainersStandBy()) }
	unused := func(place int) bool {
		return !slices.ContainsFunc(s.Shards, func(x watch.Shard) bool { return x.Node == machines.ServerName(place) })
	}
	if s.State == watch.Running && slices.ContainsFunc(m.peers.View().Where(takesShards), unused) {
		_ = admin.AskCoordinator(ctx, m.cluster.link.NATS(), rec, "rebalance", "", nil) // The next turn asks again.
	}
}
