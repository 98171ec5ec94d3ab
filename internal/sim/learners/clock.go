// Package learners runs a DiLoCo job, whose model is synchronized in fragments, in one process. [Run] simulates the
// learners in virtual time, with the cluster's own code for update requests, early updates, the quorum and the grace
// period. A [Training] trains a model along with the simulation. [Replay] reproduces a real run from its recorded
// decisions.
package learners

import (
	"container/heap"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"tributary/internal/base/rng"
	"tributary/internal/core/round"
	"tributary/job"
	"tributary/job/plan"
)

// Result summarizes a simulation of learners. Goodput is the number of inner steps whose updates counted, divided by
// the number that the learners could have made without failures.
type Result struct {
	Took    time.Duration
	Goodput float64
	// DataParallel is the goodput of a synchronous job on the same machines. Such a job runs only while all machines
	// are up, at the speed of the slowest, and loses nothing to communication or checkpoints.
	DataParallel         float64
	Counted, Early, Late int // updates: aggregated, sent before the request, still uploading at the commit
	Failures             int
}

// clock is a simulation in virtual time. Requests for updates and commits reach the learners at once; only uploads take
// time.
type clock struct {
	Result
	pipe     *plan.Pipeline
	spec     job.Learners
	train    *Training // nil if only the timing is simulated
	events   events
	machines []*machine
	live     []round.Attendee
	calls    round.Calls
	next     uint64        // the open round
	arrived  [][]arrival   // by fragment, the uploaded updates that wait for a commit
	alarm    time.Duration // when decide is scheduled to run again, at the end of the round's grace period
	down     int           // the number of machines that are down
	steps    uint64        // the inner steps that committed updates cover, summed over the fragments
	err      error
}

type arrival struct {
	Update
	by *process
}

type machine struct {
	id           int
	step, upload time.Duration
	key          rng.Key
	changes      uint64   // the number of uptimes and downtimes drawn so far; it indexes the random stream
	process      *process // nil while it is down
	lostAt       time.Duration
}

// process is one run of a learner, from its start to its failure.
type process struct {
	*machine
	pacer     round.Pacer
	steps     uint64
	fragments []fragment
	uploads   []*upload // the queue of updates to send; the first is being uploaded
}

type fragment struct {
	version, from uint64 // the field from is the first inner step that the fragment's next update covers
	sent, arrived bool
}

type upload struct {
	Update
	round, called uint64
	began         time.Duration
}

// longest limits the virtual time, so that it cannot overflow.
const longest = 50 * 365 * 24 * time.Hour

// Run simulates the job's rounds with the learners that spec describes. If train is nil, only the timing is simulated.
func Run(ctx context.Context, p *plan.Pipeline, spec job.Learners, train *Training) (Result, error) {
	c := &clock{pipe: p, spec: spec, train: train, calls: round.Calls{Patience: p.Spec.StragglerPolicy(), Fragments: p.Closing.Fragments}, arrived: make([][]arrival, p.Phases), down: spec.Count}
	speeds, slowest := 0.0, math.Inf(1)
	for i := range spec.Count {
		speed := nth(spec.Speed, i, 1)
		speeds, slowest = speeds+speed, min(slowest, speed)
		m := &machine{id: i, step: duration(1 / speed), upload: duration(8e-6 * float64(p.FragmentBytes(0, p.Push)) / nth(spec.Uplink, i, math.Inf(1))), key: rng.New(p.Seed, "machine").With(uint64(i))}
		if c.machines = append(c.machines, m); m.key.Float64(0) < Availability(spec) {
			c.start(m)
		} else {
			c.after(m.draw(spec.Repair), func() { c.start(m) })
		}
	}
	var allUp time.Duration
	for c.next < p.Steps && c.err == nil && ctx.Err() == nil {
		e := heap.Pop(&c.events).(event)
		if c.down == 0 {
			allUp += e.at - c.Took
		}
		if c.Took = e.at; e.at > longest || c.Failures > 1000*spec.Count*int(c.next+1) {
			return c.Result, errors.New("the learners hardly complete a round: want a longer learners.mtbf, or more speed or uplink")
		}
		e.do()
	}
	c.Goodput = float64(c.steps) / float64(p.Phases) / (speeds * c.Took.Seconds())
	c.DataParallel = allUp.Seconds() / c.Took.Seconds() * slowest * float64(spec.Count) / speeds
	return c.Result, errors.Join(c.err, ctx.Err())
}

// LongRun is like [Run] without a model. If the job is too short to have enough failures for a good estimate of
// goodput, LongRun simulates a job with more rounds instead. Many failures are needed: after 250, the goodput of a
// data-parallel job is still uncertain by about 0.03.
func LongRun(ctx context.Context, p *plan.Pipeline, spec job.Learners) (Result, error) {
	const failures, mostTimes, mostSteps = 5000, 20, 5e6
	res, err := Run(ctx, p, spec, nil)
	steps := float64(p.Spec.Steps) * float64(p.DiLoCo.Every) * float64(spec.Count)
	times := uint64(min(math.Ceil(failures/float64(res.Failures)), mostTimes, mostSteps/steps, float64(longest/4)/float64(res.Took)))
	if err != nil || spec.MTBF == 0 || times < 2 {
		return res, err
	}
	longer := *p
	longer.Steps *= times
	return Run(ctx, &longer, spec, nil)
}

// Availability returns the fraction of the time for which a machine is up.
func Availability(l job.Learners) float64 {
	if l.MTBF == 0 {
		return 1
	}
	return float64(l.MTBF) / (float64(l.MTBF) + float64(l.Repair))
}

func nth(list []float64, i int, otherwise float64) float64 {
	if len(list) == 0 {
		return otherwise
	}
	return list[i%len(list)]
}

func duration(seconds float64) time.Duration {
	return time.Duration(min(seconds*float64(time.Second), float64(longest)))
}

// draw returns an exponentially distributed duration with the given mean.
func (m *machine) draw(mean job.Duration) time.Duration {
	m.changes++
	return duration(-time.Duration(mean).Seconds() * math.Log(1-m.key.Float64(m.changes)))
}

func (c *clock) start(m *machine) {
	p := &process{machine: m, pacer: round.Pacer{Every: c.pipe.DiLoCo.Every, Fragments: c.pipe.Phases, Rounds: c.pipe.Steps}}
	for q := range c.pipe.Closing.Fragments {
		p.fragments = append(p.fragments, fragment{version: c.pipe.VersionAt(q, c.next)})
	}
	p.pacer.Restart(c.next)
	m.process, c.down = p, c.down-1
	c.train.join(m.id)
	c.after(m.step, func() { c.stepped(p) })
	if c.spec.MTBF > 0 {
		c.after(m.draw(c.spec.MTBF), func() { c.fail(m) })
	}
}

func (c *clock) fail(m *machine) {
	timeout := time.Duration(c.pipe.Spec.Timeouts.Worker)
	m.process, m.lostAt, c.down, c.Failures = nil, c.Took+timeout, c.down+1, c.Failures+1
	c.after(timeout, c.decide)
	c.after(m.draw(c.spec.Repair), func() { c.start(m) })
}

// stepped completes an inner step of the learner p. The learner then requests the next round if that is due, merges the
// fragments that have been committed since its last step, and sends updates unless it is still uploading.
func (c *clock) stepped(p *process) {
	if p.process != p {
		return
	}
	p.steps++
	c.train.step(p.id)
	if p.pacer.Heard(c.calls.Called()); p.pacer.Stepped() {
		c.calls.Call(p.pacer.Called(), c.Took)
		c.after(0, c.decide)
	}
	for q := range p.fragments {
		if f, v := &p.fragments[q], c.pipe.VersionAt(q, c.next); f.version != v {
			if !f.sent {
				f.from = p.steps - 1
			}
			f.version, f.sent = v, false
			c.train.merge(p.id, q)
		}
	}
	if len(p.uploads) == 0 {
		c.send(p)
	}
	c.after(p.step, func() { c.stepped(p) })
}

func (c *clock) send(p *process) {
	readiness := func(t uint64) round.Readiness {
		if p.fragments[c.pipe.FragmentOf(t)].sent {
			return round.Sent
		}
		return round.Trained
	}
	for _, t := range p.pacer.Choose(readiness, false) {
		f := &p.fragments[c.pipe.FragmentOf(t)]
		steps := p.steps - f.from
		p.uploads = append(p.uploads, &upload{Update: Update{c.train.send(p.id, t), steps, steps * uint64(c.pipe.Spec.Batch)}, round: t, called: c.calls.Called()})
		if f.sent, f.from = true, p.steps; t >= c.calls.Called() {
			c.Early++
		}
	}
	c.upload(p)
}

// upload starts the first of a learner's queued uploads, if it has any.
func (c *clock) upload(p *process) {
	if len(p.uploads) == 0 {
		return
	}
	u := p.uploads[0]
	u.began = c.Took
	c.after(p.upload, func() {
		if q := c.pipe.FragmentOf(u.round); p.process == p && u.round >= c.next {
			c.arrived[q], p.fragments[q].arrived = append(c.arrived[q], arrival{u.Update, p}), true
			c.uploaded(p, 1)
			c.decide()
		}
	})
}

func (c *clock) uploaded(p *process, share float64) {
	p.pacer.Heard(c.calls.Called())
	p.pacer.Uploaded(p.uploads[0].called, share)
	p.uploads = p.uploads[1:]
	c.upload(p)
}

// decide commits the open round if its quorum and grace period allow, or schedules itself for when the period ends.
func (c *clock) decide() {
	q := c.pipe.FragmentOf(c.next)
	c.live = c.live[:0]
	for _, m := range c.machines {
		if m.process != nil || c.Took < m.lostAt {
			c.live = append(c.live, round.Attendee{Arrived: m.process != nil && m.process.fragments[q].arrived, Needs: m.step + m.upload})
		}
	}
	switch at, ok := c.calls.ClosesAt(len(c.arrived[q]), c.live, c.Took); {
	case ok && at <= c.Took:
		c.close(q)
	case ok && at != c.alarm:
		c.alarm = at
		c.after(at-c.Took, c.decide)
	}
}

func (c *clock) close(q int) {
	slices.SortStableFunc(c.arrived[q], func(a, b arrival) int { return a.by.id - b.by.id })
	var updates []Update
	for _, a := range c.arrived[q] {
		updates, c.steps, a.by.fragments[q].arrived = append(updates, a.Update), c.steps+a.Steps, false
	}
	c.Counted, c.arrived[q], c.err = c.Counted+len(updates), nil, c.train.commit(c.next, updates, c.Took)
	c.next++
	c.calls.Closed(c.Took)
	for _, m := range c.machines {
		if p := m.process; p != nil {
			if p.pacer.Opened(c.next); len(p.uploads) > 0 && p.uploads[0].round < c.next {
				c.Late++
				c.uploaded(p, float64(c.Took-p.uploads[0].began)/float64(m.upload+1))
			}
		}
	}
	c.after(0, c.decide)
}

func (c *clock) after(d time.Duration, do func()) {
	c.events.made++
	heap.Push(&c.events, event{c.Took + d, c.events.made, do})
}

type event struct {
	at time.Duration
	n  uint64
	do func()
}

// events is a heap of events, ordered by time and then by creation.
type events struct {
	list []event
	made uint64
}

func (e *events) Len() int      { return len(e.list) }
func (e *events) Swap(i, j int) { e.list[i], e.list[j] = e.list[j], e.list[i] }
func (e *events) Push(x any)    { e.list = append(e.list, x.(event)) }

func (e *events) Less(i, j int) bool {
	a, b := &e.list[i], &e.list[j]
	return a.at < b.at || a.at == b.at && a.n < b.n
}

func (e *events) Pop() any {
	last := e.list[len(e.list)-1]
	e.list = e.list[:len(e.list)-1]
	return last
}
