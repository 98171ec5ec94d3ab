package launch

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/launcher/machines"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/base/wake"
	"tributary/internal/core/watch"
	"tributary/job"
)

// announcer prints one line for each event of a run, and remembers which machines have led.
type announcer struct {
	place int
	out   *console

	mu      sync.Mutex // guards the following fields
	last    machines.View
	printed map[string]bool // events of the jobs
	led     []string
	away    map[int]string // the last host of each place that was empty while this machine took part
	since   time.Time      // Earlier events belong to the start, of which other lines tell.
}

func newAnnouncer(place int, out *console, plan machines.Plan, notes map[int]machines.Note) *announcer {
	n := &announcer{place: place, out: out, printed: map[string]bool{}, away: map[int]string{}}
	if own := notes[place]; own.Plan.Run == plan.Run {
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
	status := peers.Status()
	v := status.View
	own := v[n.place]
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
				n.out.say("%s", withNames(e.Text, status.Hosts))
			}
		}
		if n.last != nil && place != n.place && own.In(machines.Training, machines.Serving) && status.Duty != machines.Exit {
			n.sayChange(place, status.Hosts[place], n.last[place], s)
		}
	}
	n.last = v
}

func (n *announcer) sayChange(place int, name string, was, is machines.State) {
	if n.away[place] == "" && (is.In(machines.Absent, machines.Meeting) || is.Started != was.Started) {
		n.away[place] = cmp.Or(was.Host, name)
	}
	switch {
	case is.Stops && !was.Stops:
		n.out.say("%s stops the job at a checkpoint", name)
	case is.Phase == machines.Absent && was.Phase == machines.Leaving && !was.Stops:
		n.out.say("%s has left", name)
	case is.Phase == machines.Absent && was.Stays():
		n.out.say("%s does not answer; the same command there brings it back", name)
	case is.Stays() && n.away[place] == name:
		delete(n.away, place)
		n.out.say("%s has joined", name)
	case is.Stays() && n.away[place] != "":
		n.out.say("%s has joined, and replaces %s", name, n.away[place])
		delete(n.away, place)
	case is.Failed && !was.Failed:
		n.out.say("the script has failed on %s", name)
	}
}

// withServer matches a word or a path that contains the name of a server.
var withServer = regexp.MustCompile(`[\w./-]*\bps-[0-9]+[\w/-]*`)

// withNames adds the name of its machine to each server in text. It leaves paths as they are.
func withNames(text string, hosts machines.List) string {
	return withServer.ReplaceAllStringFunc(text, func(word string) string {
		number, err := strconv.Atoi(strings.TrimPrefix(word, "ps-"))
		if err != nil || number < 1 || number > len(hosts) {
			return word
		}
		return word + " on " + hosts[number-1]
	})
}

// followMachines prints the events of the machines, and records their hosts and terms when those change, until ctx ends.
func (m *listed) followMachines(ctx context.Context) error {
	recorded, term, known := m.List, int64(0), int64(0)
	var beaten []int64
	machines.Await(ctx, m.peers, func(s machines.Status) bool {
		m.announcer.update(m.peers)
		if s.Duty == machines.Work && !slices.Equal(s.Hosts, recorded) {
			recorded = s.Hosts
			m.recordHosts()
		}
		own := s.View[m.Place]
		if s.Duty == machines.Work && (s.LatestTerm > term || own.KnownRun != known || !slices.Equal(own.Holds.Beaten, beaten)) {
			term, known, beaten = s.LatestTerm, own.KnownRun, own.Holds.Beaten
			m.remember()
		}
		return false
	})
	return nil
}

// recordHosts lets commands, scripts and this machine's next launcher find the machines that have replaced others.
func (m *listed) recordHosts() {
	if err := rundir.WriteBrokers(m.cmd.Dir, strings.Join(m.brokerURLs(), ",")); err != nil {
		m.out.say("warning: the brokers' new addresses are not recorded: %v", err)
	}
	m.remember()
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
	exposed := map[string]bool{}
	m.monitor.Run(ctx, m.cluster.forRecovery(), func(turn context.Context, rec *job.Record, s *watch.Status) {
		mark, failedOver := m.shareHistory(turn, rec, marks[rec.Name])
		marks[rec.Name] = mark
		if failedOver { // The status may be older than the failover.
			exposed[rec.Name] = true
		} else if exposed[rec.Name] && hasAllReplicas(s) {
			delete(exposed, rec.Name)
			m.shareEvent(watch.Event{Time: time.Now(), Text: fmt.Sprintf("job %q has two replicas of each shard again", rec.Name)})
		}
		if s != nil {
			if _, known := waits[rec.Name]; !known {
				m.shareCostOfLoss(rec, s)
			}
			waits[rec.Name] = m.shareWait(s, waits[rec.Name])
			m.rebalance(turn, rec, s)
		}
	})
	return nil
}

// offerFiles gives the server the files of other places in its run's folder whenever a job lacks some, until ctx ends.
func (m *listed) offerFiles(ctx context.Context) error {
	for warned := false; admin.Sleep(ctx, wake.Align(time.Second)); {
		v := m.peers.View()
		if !v.Any(lacksParts) {
			continue
		}
		if err := m.folder.OfferFiles(v); err != nil && !warned {
			warned = true
			m.warnNotOffered(err)
		}
	}
	return nil
}

func (m *listed) warnNotOffered(err error) {
	first, _, _ := strings.Cut(err.Error(), "\n")
	m.out.say("warning: this machine's server cannot offer the checkpoint files of other machines in its folder: %s", first)
}

// shareHistory shares a job's rollbacks and failovers since the mark, and returns the next mark.
func (m *listed) shareHistory(ctx context.Context, rec *job.Record, mark watch.Mark) (next watch.Mark, failedOver bool) {
	history, err := m.cluster.servers.history(ctx, rec, mark)
	if err != nil {
		return mark, false
	}
	for _, e := range history.Events {
		if e.Kind == watch.Rollback || e.Kind == watch.FailedOver {
			m.shareEvent(e)
		}
		failedOver = failedOver || e.Kind == watch.FailedOver
	}
	return history.Next, failedOver
}

// shareCostOfLoss shares what a lost machine will cost a job that has not failed or resumed yet.
func (m *listed) shareCostOfLoss(rec *job.Record, s *watch.Status) {
	if m.plan.Size < 2 || s.Timeline > 1 || s.Failovers > 0 || s.Checkpoint > 0 {
		return
	}
	text := fmt.Sprintf("job %q has two replicas of each shard, so a lost machine costs a few seconds and no step", rec.Name)
	if !rec.Spec.HasBackups() {
		text = fmt.Sprintf("job %q has one replica of each shard, so a lost machine costs the steps since the latest checkpoint", rec.Name)
	}
	m.shareEvent(watch.Event{Time: time.Now(), Text: text})
}

// hasAllReplicas reports whether a status, which may be nil, shows a running job with two replicas of each shard.
func hasAllReplicas(s *watch.Status) bool {
	return s != nil && s.State == watch.Running && s.Replicas == 2 && len(s.WithoutBackup) == 0
}

// shareWait shares a long wait for a server or a checkpoint, unless it is the one that was shared last, and returns it.
func (m *listed) shareWait(s *watch.Status, shared string) string {
	w := s.WaitingFor
	if w == nil || w.Seconds < longWait || w.Progressing() || w.Kind != watch.ForServer && w.Kind != watch.ForCheckpoint {
		return ""
	}
	text := "the job waits for " + w.Text + m.monitor.Advice(s.Job)
	if text != shared {
		m.shareEvent(watch.Event{Time: time.Now(), Text: text})
	}
	return text
}

func (m *listed) shareEvent(e watch.Event) {
	m.peers.Tell(machines.ProgressChanged(func(p *machines.Progress) {
		kept := p.Events[max(0, len(p.Events)+1-sharedEvents):]
		p.Events = append(slices.Clone(kept), e)
	}))
}

// rebalance asks a running job to spread its shards, if a machine that should hold some has none.
func (m *listed) rebalance(ctx context.Context, rec *job.Record, s *watch.Status) {
	takesShards := func(x machines.State) bool { return x.Stays() && (x.Processes == 0 || !m.plan.TrainersStandBy()) }
	unused := func(place int) bool {
		return !slices.ContainsFunc(s.Shards, func(x watch.Shard) bool { return x.Node == machines.ServerName(place) })
	}
	if s.State == watch.Running && slices.ContainsFunc(m.peers.View().Where(takesShards), unused) {
		_ = m.cluster.servers.rebalance(ctx, rec) // The next turn asks again.
	}
}
