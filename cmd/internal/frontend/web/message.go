package web

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"tributary/cmd/internal/local/rundir"
	"tributary/internal/base/shell"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/measure"
)

// message is the update that is sent to a run's web page: the run's status and its new data.
type message struct {
	Run      string          `json:"run"`
	Name     string          `json:"name"`
	About    string          `json:"about"`
	Unit     string          `json:"unit"` // "step" or "round"
	Live     bool            `json:"live"`
	Last     bool            `json:"last"`              // No further message follows.
	Reading  float64         `json:"reading"`           // the fraction of the run's files that has been read
	Seconds  float64         `json:"seconds,omitempty"` // the duration of the run
	TestLoss float64         `json:"test_loss,omitempty"`
	Judged   measure.Measure `json:"judged"` // the model's main metric
	Say      watch.Verdict   `json:"say"`
	Status   status          `json:"status"`
	News     watch.News      `json:"news"`
	Rounds   *roundNews      `json:"rounds,omitempty"`
	Network  *network        `json:"network,omitempty"` // It is sent only with whole curves, because it does not change.
	Sites    []rundir.Site   `json:"sites,omitempty"`   // the real sites of a run of run_server, by number
	Results  *siteTable      `json:"results,omitempty"` // nil unless it has changed
}

// status is a [watch.Status] with only as many workers and nodes as a page shows: those that delay the job most.
type status struct {
	watch.Status
	Alive      int       `json:"alive"`       // the number of live workers
	AllWorkers int       `json:"all_workers"` // includes the workers that have left
	AllNodes   int       `json:"all_nodes"`
	Places     []*place  `json:"places,omitempty"`
	Cut        *struct{} `json:"cut,omitempty"`    // always nil, to omit Status.Cut from the JSON
	Shards     *struct{} `json:"shards,omitempty"` // always nil, to omit Status.Shards; Nodes lists them too
}

// shown is the maximum number of workers, and of nodes, that a page draws.
const shown = 12

func trimmed(s watch.Status) status {
	b := status{Status: s, Places: placesOf(&s), Alive: s.Live(), AllWorkers: len(s.Workers), AllNodes: len(s.Nodes)}
	if len(s.Workers) > shown {
		b.Workers = costliest(s.Workers, func(w watch.Worker) float64 {
			if !w.Alive && len(w.Ranks) > 0 || s.WaitingFor != nil && slices.Contains(s.WaitingFor.Names, w.Name) {
				return 2
			}
			return w.Awaited
		})
	}
	if len(s.Learners) > shown {
		b.Learners = costliest(s.Learners, func(l watch.Learner) float64 { return -l.Counted })
	}
	if len(s.Nodes) > shown {
		b.Nodes = costliest(s.Nodes, func(n watch.Node) float64 { return n.Silent })
	}
	return b
}

func costliest[T any](all []T, cost func(T) float64) []T {
	all = slices.Clone(all)
	slices.SortStableFunc(all, func(a, b T) int { return cmp.Compare(cost(b), cost(a)) })
	return all[:shown]
}

// seen records how much of a run has been sent to a viewer.
type seen struct {
	mark    watch.Mark
	rounds  uint64
	results int // see [siteResults.version]
	last    message
	sent    time.Time
}

// calm is the minimum time between two messages about a live run, unless the severity of its status changes. The limit
// saves the browser's CPU time, most of which goes into rendering messages.
const calm = 900 * time.Millisecond

// message returns an update with all that viewer v has not received. ok is false if there is nothing to send now.
func (r *run) message(v *seen) (m message, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	m = message{Judged: r.mainMeasure(), Run: r.id, Name: r.title(),
		About: about(r.spec, cmp.Or(r.end.Parameters, r.parameters)), Unit: r.unit(), Live: r.live != nil || r.end.live,
		Reading: min(r.metrics.done(), r.rounds.done()), Say: r.say(), Status: trimmed(r.status), Sites: r.sites.Sites}
	if all := r.status.Measures; (r.spec.HasRegisteredClients() || r.spec.HasOwnNodes()) && len(all) > 0 { // Such clients choose their own metrics; use the first.
		m.Judged = all[0].Measure
	}
	if !m.Live {
		m.Seconds, m.TestLoss = r.end.Seconds, r.end.Value(measure.TestLoss)
	}
	first := v.mark == watch.Mark{}
	if m.Live && !r.over && !first && m.Say.Level == v.last.Say.Level && time.Since(v.sent) < calm {
		return m, false
	}
	v.sent = time.Now()
	m.News = r.history.Since(v.mark, r.source)
	m.News.Events = told(m.News.Events)
	m.Rounds = r.rounds.since(v.rounds, m.News.Whole)
	if m.News.Whole {
		m.Network = networkOf(r.spec)
	}
	v.mark = m.News.Next
	if m.Rounds != nil {
		v.rounds = r.rounds.newest
	}
	if results := &r.rounds.results; m.News.Whole || v.results != results.version {
		m.Results = results.table(r.rounds.clients)
		v.results = results.version
	}
	m.Last = r.over // A run that has ended may be resumed.
	ok = first || m.Live || m.Live != v.last.Live || m.Last || len(m.News.Patches)+len(m.News.Events) > 0 || m.Rounds != nil || m.Reading != v.last.Reading ||
		m.Say != v.last.Say || m.Status.Steps != v.last.Status.Steps || m.Results != nil
	v.last = m
	return m, ok
}

// told returns the events to show. It drops all checkpoint events but the latest, because a long run has hundreds.
func told(events []watch.Event) []watch.Event {
	newest := len(events) - 1
	for newest >= 0 && events[newest].Kind != watch.Checkpoint {
		newest--
	}
	few := []watch.Event{}
	for i, e := range events {
		if e.Kind != watch.Checkpoint || i == newest {
			few = append(few, e)
		}
	}
	return few
}

// countsRounds reports whether a job counts rounds instead of steps.
func countsRounds(s *job.Spec) bool { return s.IsFederated() || s.IsDecentralized() }

func (r *run) unit() string {
	if countsRounds(r.spec) {
		return "round"
	}
	return "step"
}

// liveVerdict returns the state of a run that is read from its cluster.
func (r *run) liveVerdict() watch.Verdict {
	switch s := &r.status; {
	case r.unread != nil && s.WaitingFor == nil && (s.Ended() || s.State == watch.Unknown):
		return unreadable(r.unread)
	case s.State == watch.Unknown && s.WaitingFor == nil:
		return watch.Verdict{Level: watch.Late, Text: "The cluster has no job " + s.Job}
	}
	return r.live.Verdict(&r.status)
}

// say returns the state of the run in one sentence.
func (r *run) say() watch.Verdict {
	if r.live != nil {
		return r.liveVerdict()
	}
	s, at := &r.status, fmt.Sprintf("%s %d", r.unit(), r.status.Step)
	v := watch.Verdict{Level: watch.Fine}
	switch s.State {
	case watch.Finished, watch.Stopped:
		v.Text = fmt.Sprintf("%s%s after %d %ss", strings.ToUpper(s.State[:1]), s.State[1:], s.Step, r.unit())
		if all := s.Measured(); len(all) > 0 {
			v.Text += fmt.Sprintf(", with a %s of %v", all[0].Title, all[0])
		}
		if b := r.end.Baseline; b != nil {
			v.Text += "; " + b.String()
			if warning := b.Warning(); warning != "" {
				v.Level = watch.Late
				v.Text += "; " + warning
			}
		}
		if warning := rundir.FitWarning(s.Measured()); warning != "" {
			v.Level = watch.Late
			v.Text += "; " + warning
		}
		if s.State == watch.Stopped {
			v.Hint, v.Command = "Resume with:", r.folder.resume()
		}
	case watch.Halted:
		v = watch.Verdict{Level: watch.Stuck, Text: "Halted", Hint: "After fixing the cause, resume with:", Command: r.folder.resume()}
		if e, ok := r.history.Newest(watch.Halt); ok {
			v.Text = e.Text
		}
	case killed:
		v = watch.Verdict{Level: watch.Late, Text: "Killed near " + at, Hint: "Its process ended unexpectedly. Resume with:", Command: r.folder.resume()}
	case "empty":
		v.Text = "Nothing was measured"
	default:
		v.Text = "Running"
		if w := s.WaitingFor; w != nil {
			v = watch.Verdict{Level: r.sites.Level(time.Now()), Text: fmt.Sprintf("Waiting for %s, for %s now", w.Text, watch.Span(w.Seconds)), Hint: w.Hint}
		}
	}
	if v.Command != "" && r.folder.launched {
		v.Hint = "To resume, repeat the command that started the run."
		v.Command = ""
	} else if v.Command != "" && r.folder.flower {
		v.Hint = rundir.ResumeFlower
		v.Command = ""
	} else if v.Command != "" && len(r.sites.Sites) > 0 {
		v.Hint = rundir.ResumeScript
		v.Command = ""
	}
	if r.over && s.State == killed {
		v = watch.Verdict{Level: watch.Stuck, Text: "Ended at " + at + " without a result", Hint: "The terminal shows the reason. Resume with:", Command: r.folder.resume()}
	} else if r.over {
		v.Hint, v.Command = "This page ends with the run. Look again with:", shell.Named("tributary web "+shell.Quote(r.folder.at()))
	}
	return v
}
