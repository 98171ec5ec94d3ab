package faults

import (
	"errors"
	"time"

	"tributary/comm/wire"
	"tributary/internal/server/host"
	"tributary/internal/server/roster"
)

// outage is a period in which a server's disk hangs or fails, or its link drops large packets. Heartbeats still pass.
type outage struct{ from, until time.Duration }

// trial returns what the server's trials of that disk or link show at now. Outside the outage they all pass.
func (o outage) trial(now time.Duration) host.Trial {
	if now < o.until {
		return host.Trial{Stuck: now - o.from, Passed: uint64(o.from)}
	}
	return host.Trial{Passed: uint64(now)}
}

// drawUnfit gives one in ten plans a server that only half works. It spares the plans with the smallest batches,
// which must write checkpoints while the other faults last in order to lose a batch.
func (p *Plan) drawUnfit(d *dice) {
	if d.chance(0.1) && !p.Operator.Alone && p.Memory.Batch != 1 {
		p.Faults.Unfit = d.seconds(1, 4)
	}
}

// impairServer makes the disk or the link of a server fail for long enough that the server reports it.
func (w *world) impairServer() {
	s, longer := w.servers[w.intn(len(w.servers))].live(), w.between(0, 15*time.Second)
	switch {
	case s == nil:
	case w.chance(0.33):
		s.failWrites(30*time.Second + 2*longer)
	case w.chance(0.5):
		s.hangDisk(30*time.Second + longer)
	default:
		s.dropLarge(5*time.Second + longer)
	}
}

// hangDisk keeps the process's writes of checkpoint files from returning for d.
func (s *server) hangDisk(d time.Duration) {
	s.w.log(s.name, "has a disk that hangs for", uint64(d))
	s.hung = outage{s.w.now, s.w.now + d}
}

var errReadOnly = errors.New("read-only file system")

// failWrites makes the process's writes of checkpoint files fail for d.
func (s *server) failWrites(d time.Duration) {
	s.w.log(s.name, "has a read-only disk for", uint64(d))
	s.readOnly = outage{s.w.now, s.w.now + d}
}

// dropLarge loses the messages of the process's data connections for d.
func (s *server) dropLarge(d time.Duration) {
	s.w.log(s.name, "loses large packets for", uint64(d))
	s.narrow = outage{s.w.now, s.w.now + d}
}

// drops reports whether a message from or to the process is lost because it is large, or waits behind a large one.
func (p *proc) drops(kind wire.Kind) bool {
	switch kind {
	case wire.Push, wire.Params, wire.Preview, wire.Partial, wire.State, wire.StatePiece, wire.Input, wire.Received:
		return p.w.now < p.narrow.until
	}
	return false
}

// checkFitness tells the host whether the trials find its server unfit.
func (s *server) checkFitness() {
	disk, err := s.hung, error(nil)
	if s.w.now < s.readOnly.until {
		disk, err = s.readOnly, errReadOnly
	}
	s.fitness.SetDiskError(err)
	why := s.fitness.Observe(disk.trial(s.w.now), s.narrow.trial(s.w.now))
	if why != "" {
		s.unfitAt = s.w.now
	}
	s.host.SetUnfit(why)
}

// unfitLately reports whether a coordinator may still take the server for unfit, since heartbeats can be lost.
func (s *server) unfitLately() bool { return s.unfitAt > 0 && s.w.now-s.unfitAt <= roster.SilentAfter }
