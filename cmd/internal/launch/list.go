package launch

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"sync/atomic"
	"time"

	"tributary/cluster"
	"tributary/cluster/admin"
	"tributary/cmd/internal/cli"
	"tributary/cmd/internal/machines"
	"tributary/cmd/internal/proc"
	"tributary/cmd/internal/rundir"
)

// listed is the launcher of one machine of --machines LIST. It meets the others (list_meet.go), starts its part of the
// cluster (list_start.go), runs its scripts while it follows the run (list_follow.go), and ends (list_end.go).
type listed struct {
	*launcher
	machines.Machine
	folder    machines.Folder
	peers     *machines.Peers
	plan      machines.Plan
	late      bool // The others had started their scripts when this machine came.
	node      atomic.Pointer[cluster.Node]
	announcer *announcer
}

// runListed is [Cmd.Run] for a list of machines.
func (l *launcher) runListed(ctx context.Context, command []string) (err error) {
	c := l.cmd
	l.cluster = &runCluster{}
	m := &listed{launcher: l, Machine: machines.Machine{List: c.list, Port: cmp.Or(c.Port, machines.DefaultPort)}}
	if m.Place, m.Listen, err = c.list.Find(machines.ThisMachine(ctx), c.Host); err != nil {
		return err
	}
	m.folder = machines.Folder{Dir: c.Dir, Place: m.Place}
	notes, err := m.inspectFolder()
	if err != nil {
		return err
	}
	state := machines.State{Processes: c.Nproc, Ranks: c.localRanks(), Fresh: c.Fresh, Holds: m.folder.Holding(notes),
		From: c.From != "", HasBackup: c.From == "-" || rundir.Exists(c.From)}
	if m.peers, err = machines.Listen(m.Machine, cli.Release(), c.Job, state, l.out.say); err != nil {
		return err
	}
	defer m.peers.Close()
	l.watchesAll = func() bool { return m.peers.View().First(machines.State.Trains) == m.Place }
	if err = m.meet(ctx, notes); errors.Is(err, errTooLate) {
		l.out.say("%v", err)
		return nil
	} else if err != nil {
		return err
	}
	m.announcer = newAnnouncer(m.Machine, l.out, m.plan, notes)
	release, err := m.takePlace()
	if err != nil {
		return err
	}
	defer release()
	return m.takePart(ctx, command)
}

// inspectFolder returns the notes of earlier launches. It changes nothing.
func (m *listed) inspectFolder() (map[int]machines.Note, error) {
	if err := checkFolder(m.cmd.Dir); err != nil {
		return nil, err
	}
	if rundir.Exists(m.folder.Launcher()) {
		unlock, err := m.folder.Lock()
		if err != nil {
			return nil, err
		}
		defer unlock() // Nothing was written.
	}
	return m.folder.Notes()
}

// takePlace locks this machine's part of the folder, makes it fit the plan, and opens the log.
func (m *listed) takePlace() (release func(), err error) {
	unlock, err := m.folder.Lock()
	if err != nil {
		return nil, err
	}
	if err := m.folder.Prepare(machines.Note{Plan: m.plan, Led: m.announcer.leaders()}, m.out.say); err != nil {
		return nil, errors.Join(err, unlock())
	}
	m.cmd.place.Log = absolute(filepath.Join(m.folder.Launcher(), rundir.LogFile))
	log, closeLog, err := cli.LogFile(m.cmd.place.Log)
	if err != nil {
		return nil, errors.Join(err, unlock())
	}
	m.log = log
	return func() { _, _ = closeLog(), unlock() }, nil // The process exits next, so errors do not matter.
}

// takePart runs the machine's broker, server and scripts until the run ends or the machine leaves it.
func (m *listed) takePart(ctx context.Context, command []string) (err error) {
	life, kill := context.WithCancel(context.WithoutCancel(ctx))
	m.parts = proc.NewSupervisor(life, m.log, 1)
	defer func() {
		kill()
		err = errors.Join(err, m.parts.Wait(), m.cluster.close())
	}()
	m.parts.Run("announcer", false, m.followMachines)
	if err := m.start(ctx); errors.Is(err, errOthersEnded) {
		m.out.say("%v", err)
		return nil
	} else if err != nil && (ctx.Err() == nil || !m.peers.State().Stays()) {
		return err
	}
	m.parts.Run("jobs", false, m.followJobs)
	if m.cmd.Web {
		p, err := m.servePage(life)
		if err != nil {
			return err
		}
		defer p.Close() // The page is read-only, so an error in closing it loses nothing.
	}
	return m.train(ctx, command)
}

// lookEvery is how often a launcher looks at the states of the others.
const lookEvery = 50 * time.Millisecond

// await waits until the machines' states meet a condition, and reports whether they did before ctx ended.
func (m *listed) await(ctx context.Context, meets func(machines.View) bool) bool {
	for !meets(m.peers.View()) {
		if !admin.Sleep(ctx, lookEvery) {
			return false
		}
	}
	return true
}

// until returns a context that ends when check returns an error, which becomes its cause.
func (m *listed) until(ctx context.Context, check func(machines.View) error) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	go m.await(ctx, func(v machines.View) bool { // It runs until the context ends.
		if err := check(v); err != nil {
			cancel(err)
		}
		return false
	})
	return ctx, func() { cancel(nil) }
}

// spread returns the time within which the other launchers learn of a change of this one's state.
func (m *listed) spread() time.Duration { return 4 * m.peers.Interval() }
