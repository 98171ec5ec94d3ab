package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	"tributary/comm/wire"
)

// ShareOptions say how the processes of a machine share a worker.
type ShareOptions struct {
	Processes int // the number of processes among which the worker's ranks are divided
	// StartWith is the number of processes that a new job's first step waits for, until StartTimeout has passed since
	// Join. A StartTimeout of 0 sets no limit.
	StartWith    int
	StartTimeout time.Duration
}

// Shared is a worker that several applications use at once, each through a [Seat]. They read one copy of the
// parameters, and the mean of their gradients is sent once. Its methods are safe for concurrent use.
type Shared struct {
	w     *Worker
	state *sharing // used only on the worker's goroutine
	seats []*Seat  // likewise
	reads sharedReads
	// referenceIn is the timeline of the reference model that the worker has cached. Only reads in vectorLane use it.
	referenceIn uint64
}

// Share divides the ranks of a worker that has not pulled yet among seats. The job must have bundles. Afterwards, use
// the worker itself only for what a seat lacks, such as Plan, Parts and Stats, and close it after its last seat.
func Share(w *Worker, o ShareOptions) (*Shared, error) {
	if w.Plan().Bundle <= 1 {
		return nil, fmt.Errorf("job %q has no bundles, so its workers cannot be shared: set bundle in a new job", w.opts.Job)
	}
	if o.Processes < 1 {
		return nil, fmt.Errorf("a worker for %d processes: want 1 or more", o.Processes)
	}
	g := &Shared{w: w, state: newSharing(w.ses, o)}
	return g, w.call(context.Background(), func() { w.shared = g })
}

// proceed lets the session and the waiting seats use what a seat has given up.
func (g *Shared) proceed() {
	g.w.send(g.w.ses.Advance(g.w.now()))
	g.w.wakeCallers()
}

// tick runs the seats' timers, and updates what heartbeats say about them.
func (g *Shared) tick() {
	var processes []wire.Process
	for _, s := range g.seats {
		owed := g.state.owed(s.state)
		s.timeStep(owed)
		if s.state.ended == nil {
			processes = append(processes, wire.Process{Index: s.opts.Index, Name: s.opts.Name, Awaited: owed.exists})
		}
	}
	g.w.heartbeat.setProcesses(wire.FormatProcesses(processes))
	g.leaveIfAllHang()
}

// leaveIfAllHang ends the session if every seat has timed out, so that other machines get the ranks.
func (g *Shared) leaveIfAllHang() {
	anyWorks := slices.ContainsFunc(g.seats, func(s *Seat) bool { return s.state.ended == nil })
	if ses := g.w.ses; len(g.seats) > 0 && !anyWorks && ses.err == nil {
		ses.abandon(ErrStepTimeout)
		g.w.send(ses.Leave())
	}
}
