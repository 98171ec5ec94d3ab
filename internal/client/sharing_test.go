package client

import (
	"errors"
	"math"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"tributary/optim"
	"tributary/shard"
)

// machine is a worker of a [fleet] whose ranks several processes compute, in a seeded order.
type machine struct {
	f         *fleet
	node      *node
	sharing   *sharing
	processes []*process   // by index; nil while one is away
	hung      []*process   // evicted, but alive
	means     []*chunkTask // started and not finished
	buffers   int          // allocated and not dropped
}

// process is the application at one seat.
type process struct {
	seat    *seat
	waits   bool
	work    Work           // without the ranks that it has pushed
	params  []float32      // a copy of work.Params
	open    *Contribution  // the contribution that it is writing
	final   int            // the number of values of open that it has declared final
	next    map[int]uint64 // by rank: the step after the last one that it has pushed
	rewinds uint64         // the session's rollbacks that it knows of
}

func newMachine(f *fleet, w *node, processes int) *machine {
	m := &machine{f: f, node: w, sharing: newSharing(w.ses, ShareOptions{Processes: processes}), processes: make([]*process, processes)}
	w.ses.cfg.Buffer = func(n int) Buffer { m.buffers++; return Buffer{Data: make([]float32, n)} }
	w.ses.cfg.Drop = func(Buffer) { m.buffers-- }
	w.ses.pushes.offloadTasks(func(t *chunkTask) { m.means = append(m.means, t) })
	w.ses.cfg.Reaches = func(shard int) (connected, local bool) { return true, shard%2 == 0 }
	w.compute = m.act
	return m
}

// act lets one process start, or do a part of its work. Hung processes meanwhile use all memory that they were given.
func (m *machine) act() {
	if m.node.ses.plan == nil {
		return
	}
	for len(m.means) > 0 && m.f.chance(0.9) {
		i := m.f.pick(len(m.means))
		m.means[i].run()
		m.node.ses.pushes.finishTask(m.means[i])
		m.means = slices.Delete(m.means, i, i+1)
		m.f.sent(m.node, m.node.ses.Advance(m.f.now))
	}
	for _, p := range m.hung {
		m.checkParams(p)
		if p.open == nil {
			continue
		}
		spoil(p.open.Grad[p.final:])
		if _, err := m.sharing.push(p.seat, *p.open, m.f.now); err == nil {
			m.f.t.Fatalf("the push of an evicted process was accepted")
		}
	}
	i := m.f.pick(len(m.processes))
	switch p := m.processes[i]; {
	case p == nil && m.f.chance(0.1):
		m.processes[i] = &process{seat: m.sharing.add(i), next: map[int]uint64{}}
	case p == nil:
	case len(p.work.Ranks) == 0:
		m.pull(p)
	default:
		m.compute(p)
	}
	if leaders := slices.DeleteFunc(slices.Clone(m.sharing.seats), func(a *seat) bool { return !m.sharing.leads(a) }); len(leaders) > 1 {
		m.f.t.Fatalf("%d processes lead", len(leaders))
	}
}

func spoil(x []float32) {
	for i := range x {
		x[i] = math.Pi
	}
}

func (m *machine) checkParams(p *process) {
	if !slices.Equal(p.params, p.work.Params) {
		m.f.t.Fatalf("the parameters of process %d changed before it asked again", p.seat.index)
	}
}

func (m *machine) pull(p *process) {
	t, ses := m.f.t, m.node.ses
	if !p.waits {
		m.checkParams(p)
		m.sharing.ask(p.seat)
		m.f.sent(m.node, ses.Advance(m.f.now))
	}
	worked := p.seat.worked
	work, err := m.sharing.take(p.seat, m.f.now)
	if rewound := worked && p.rewinds != ses.stats.Rewinds; rewound != errors.As(err, new(*Rewound)) {
		t.Fatalf("a rollback is %v, and process %d got %v", rewound, p.seat.index, err)
	}
	*p = process{seat: p.seat, next: p.next, work: work, params: slices.Clone(work.Params), waits: len(work.Ranks) == 0, rewinds: ses.stats.Rewinds}
	if served := len(m.sharing.ranksOf(p.seat)); !p.waits && work.Served != served {
		t.Fatalf("process %d has %d ranks, and is told of %d", p.seat.index, served, work.Served)
	}
	for _, rank := range work.Ranks {
		if next, pushed := p.next[rank]; (!pushed || next != work.Step) && !slices.Contains(work.Gained, rank) {
			t.Fatalf("process %d got step %d of rank %d without its state", p.seat.index, work.Step, rank)
		}
		home := slices.Index(ses.ranks.sorted(), ses.ranks.served[rank]) % len(m.processes)
		if q := m.processes[home]; q != p && q != nil && q.seat.active {
			t.Fatalf("process %d got rank %d of process %d", p.seat.index, rank, home)
		}
	}
}

// compute writes more of a gradient into the process's buffer, and pushes that prefix or the whole.
func (m *machine) compute(p *process) {
	rank, size := p.work.Ranks[0], len(p.params)
	c := gradients(p.work.Roles, rank, p.work.Step, p.work.Params)
	values := c.Grad
	if p.open == nil {
		c.Version, c.Grad = p.work.Version, m.node.ses.pushes.buffers.hold(p.seat, nil, rank, optim.Grad).Data
		p.open = &c
		spoil(c.Grad)
	}
	from := p.final
	p.final = min(size, from+m.f.pick(size))
	copy(p.open.Grad[from:p.final], values[from:])
	if p.final < size {
		outs, _ := m.sharing.pushPrefix(p.seat, *p.open, p.final, m.f.now) // The push reports the same error.
		m.f.sent(m.node, outs)
		return
	}
	outs, err := m.sharing.push(p.seat, *p.open, m.f.now)
	if err == nil {
		p.next[rank] = p.work.Step + 1
	} else if !errors.Is(err, ErrNotMine) {
		m.f.t.Fatal(err)
	}
	m.f.sent(m.node, outs)
	p.open, p.final, p.work.Ranks = nil, 0, p.work.Ranks[1:]
}

// disturb lets a process die, hang or give up its work.
func (m *machine) disturb() {
	i := m.f.pick(len(m.processes))
	switch p, how := m.processes[i], m.f.pick(3); {
	case p == nil:
	case how == 0:
		m.sharing.remove(p.seat)
		m.processes[i] = nil
	case how == 1:
		m.sharing.evict(p.seat, errLeft)
		m.hung = append(m.hung, p)
		m.processes[i] = nil
	default:
		p.work.Ranks = nil
	}
}

// Whichever processes die or hang, also within a prefix, and whether ranks move or the job is rolled back: the job ends
// with the parameters of one process, and the seats leave no buffer behind.
func TestSharing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		size, count := rapid.IntRange(2, 4).Draw(t, "bundle"), rapid.IntRange(1, 2).Draw(t, "machines")
		f := newFleet(t, count, func(c *shard.Config) { c.Bundle, c.Ranks = size, size*count })
		f.plan.Prefixes, f.plan.WeighBy = true, f.cfg.Agg.Spec().By
		f.lossy = f.chance(0.3)
		var machines []*machine
		for _, w := range f.workers {
			machines = append(machines, newMachine(f, w, rapid.IntRange(1, 4).Draw(t, "processes")))
		}
		f.run(f.joined)
		f.deal(func(rank int) int { return rank / size })
		f.begin()
		for range rapid.IntRange(0, 16).Draw(t, "disturbances") {
			end := f.now + time.Duration(f.pick(600))*time.Millisecond
			f.run(func() bool { return f.now > end || f.finished() })
			switch shift := f.pick(2 * size); {
			case f.chance(0.1):
				f.begin()
			case f.chance(0.15):
				f.deal(func(rank int) int { return (rank + shift) / size })
			default:
				machines[f.pick(count)].disturb()
			}
		}
		f.run(f.finished)
		f.checkResult()
		for _, m := range machines {
			for len(m.sharing.seats) > 0 {
				a := m.sharing.seats[0]
				if flushed, _ := m.sharing.flushed(a); !flushed {
					t.Fatalf("process %d is not flushed at the end", a.index)
				}
				m.sharing.remove(a)
			}
			m.node.ses.pushes.reclaimBuffers(nil, &Work{Version: f.cfg.Steps})
			if m.buffers != 0 {
				t.Fatalf("%d buffers outlive their seats", m.buffers)
			}
		}
	})
}
