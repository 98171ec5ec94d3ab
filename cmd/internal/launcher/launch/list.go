package launch

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/launcher/machines"
	"tributary/cmd/internal/launcher/recovery"
	"tributary/cmd/internal/local/export"
	"tributary/cmd/internal/local/proc"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/server/cluster"
	"tributary/internal/server/roster"
)

// listed is the launcher of one machine of --machines LIST, from a handshake to the end of its broker and server. It
// does the duties that its [machines.Peers] agree on. It meets the others (list_meet.go), starts its part of the cluster
// (list_start.go), runs its scripts while it follows the run (list_follow.go), and ends (list_end.go).
type listed struct {
	*launcher
	*membership
	plan      machines.Plan
	late      bool // The others had started their scripts when this machine came.
	node      atomic.Pointer[cluster.Node]
	announcer *announcer
	backups   *recovery.LocalBackups
	monitor   *recovery.Monitor
	departure *recovery.Departure
	noting    sync.Mutex // is held while the note is written, so that an earlier one cannot replace a later one
}

// membership is what a launcher keeps when it returns to the handshake.
type membership struct {
	machines.Machine // with the list of --machines; see [listed.hosts]
	folder           machines.Folder
	locks            *machines.Locks
	peers            *machines.Peers
	quarantine       *recovery.Quarantine
	keeper           *recovery.Keeper
	page             *pageSource
	stopReports      func()
}

// errReturn ends a launcher's parts, so that it can return to the handshake.
var errReturn = errors.New("the launcher returns to the handshake")

// runListed is [Cmd.Run] for a list of machines.
func (l *launcher) runListed(ctx context.Context, command []string) error {
	for gaveWay := new(machines.GaveWayError); ; {
		if err := l.runMember(ctx, command, gaveWay.Rival); !errors.As(err, &gaveWay) {
			return err
		}
		if ctx.Err() != nil {
			return cli.ErrStopped
		}
		l.cmd.Fresh, l.cmd.From = false, ""
	}
}

// runMember takes this machine's place, and takes part in one launch after another.
func (l *launcher) runMember(ctx context.Context, command []string, gaveWayTo machines.Rival) (err error) {
	member, err := l.enlist(ctx, gaveWayTo)
	if err != nil {
		return err
	}
	defer member.peers.Close()
	defer member.locks.Release() // The end of the process frees them too.
	m := member.newListed(l.system, *l.cmd, l.out)
	member.quarantine = recovery.NewQuarantine(m.machine())
	if err := m.connectToPeers(ctx); err != nil {
		return err
	}
	if member.stopReports, err = m.startReports(); err != nil {
		return err
	}
	defer member.stopReports()
	stopKeeper := m.startKeeper()
	defer func() { stopKeeper(ctx.Err() != nil && !isDisplaced(err)) }()
	for {
		err := m.run(ctx, command)
		switch gaveWay := new(machines.GaveWayError); {
		case errors.As(err, &gaveWay):
			return m.giveWay(gaveWay)
		case errors.Is(err, machines.ErrTooLate), errors.Is(err, machines.ErrOthersEnded):
			l.out.say("%v", err)
			m.sayUnfinished()
			return nil
		case errors.Is(err, machines.ErrDismissed):
			l.out.say("%v; the same command on all machines resumes the job", machines.ErrDismissed)
			return nil
		case !errors.Is(err, errReturn):
			return err
		case ctx.Err() != nil:
			return cli.ErrStopped
		}
		if m, err = m.meetAgain(); err != nil {
			return err
		}
	}
}

// isDisplaced reports whether a launcher ends because the run continues with other machines or another store.
func isDisplaced(err error) bool {
	return errors.Is(err, machines.ErrReplaced) || errors.As(err, new(*machines.GaveWayError))
}

// startKeeper runs the machine's [recovery.Keeper] until the caller calls stop. A machine that departs, because it got a
// signal, first passes on its files.
func (m *listed) startKeeper() (stop func(departs bool)) {
	keeper := recovery.NewKeeper(m.machine(), m.peers, m.locks)
	m.keeper = keeper
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { keeper.Run(ctx) })
	return func(departs bool) {
		if departs {
			keeper.Depart()
		}
		cancel()
		running.Wait()
	}
}

// enlist finds this machine's place, and takes its ports. It changes nothing in the folder.
func (l *launcher) enlist(ctx context.Context, gaveWayTo machines.Rival) (_ *membership, err error) {
	c := l.cmd
	m := &membership{Machine: machines.Machine{List: c.list, Port: cmp.Or(c.Port, machines.DefaultPort)}}
	if m.Place, m.Listen, err = c.list.Find(l.system.identity(ctx), c.Host); err != nil {
		return nil, err
	}
	if err := cmp.Or(c.checkFolder(), c.checkFreshOfList()); err != nil {
		return nil, err
	}
	m.folder = machines.Folder{Dir: c.Dir, Place: m.Place}
	m.locks = m.folder.Locks()
	notes, err := m.folder.Notes()
	if err != nil {
		return nil, err
	}
	cfg := machines.Config{Machine: m.Machine, Release: cli.Release(), Job: c.Job, Notes: notes,
		Wait: c.Wait, Limit: c.cutOffLimit(), UntilFinished: c.UntilFinished, GaveWayTo: gaveWayTo}
	state := machines.State{Process: machines.Process{Processes: c.Nproc, Ranks: c.localRanks(), MinMachines: c.MinMachines},
		Launch: machines.Launch{Fresh: c.Fresh, Locked: true, From: c.From != "", HasBackup: c.From == "-" || rundir.Exists(c.From)}}
	m.peers, err = machines.Listen(l.system, cfg, state, l.out.say)
	return m, err
}

func (m *membership) newListed(s system, c Cmd, out *console) *listed {
	l := &launcher{system: s, cmd: &c, out: out, log: slog.New(slog.DiscardHandler), cluster: &runCluster{}}
	l.watchesAll = func() bool { return m.peers.View().First(machines.State.Trains) == m.Place }
	return &listed{launcher: l, membership: m}
}

// machine describes this machine to the parts of package recovery.
func (m *listed) machine() recovery.Machine {
	return recovery.Machine{Machine: m.Machine, Folder: m.folder, Peers: m.peers, Say: m.out.say}
}

// hosts returns the list with the current machine at each place.
func (m *listed) hosts() machines.List { return m.peers.Status().Hosts }

// run meets the other launchers, and takes part in the run until it ends or the machine leaves it.
func (m *listed) run(ctx context.Context, command []string) error {
	if err := m.meet(ctx); err != nil {
		return err
	}
	if err := m.takePlace(); err != nil {
		return err
	}
	m.cmd.place.Log = absolute(filepath.Join(m.folder.Launcher(), rundir.LogFile))
	log, closeLog, err := cli.LogFile(m.cmd.place.Log)
	if err != nil {
		return err
	}
	defer closeLog() // Nothing depends on the log.
	m.log = log
	defer m.sayReused()
	return m.takePart(ctx, command)
}

// takePlace locks this machine's part of the folder, and makes it fit the plan.
func (m *listed) takePlace() error {
	if err := m.locks.Take(); err != nil {
		return err
	}
	m.keeper.Yield()
	notes, err := m.folder.Notes()
	if err != nil {
		return err
	}
	m.announcer = newAnnouncer(m.Place, m.out, m.plan, notes)
	if err := m.folder.Prepare(m.note(), m.out.say); err != nil {
		return err
	}
	if err := m.cmd.folder().NoteCommand(m.cmd.Job); err != nil {
		return err
	}
	if slices.Contains(m.plan.Deletes, m.folder.Holding(notes).Plan.Run) && m.cmd.From == "" {
		if err := os.RemoveAll(filepath.Join(m.cmd.Dir, export.LocalBackupDir)); err != nil {
			return err
		}
	}
	if m.cmd.Fresh && m.peers.State().KnownRun == 0 {
		if err := machines.ForgetMet(m.cmd.Dir); err != nil {
			return err
		}
	}
	v := m.peers.View()
	if err := errors.Join(m.folder.InheritJobs(v), m.folder.OfferFiles(v)); err != nil {
		m.warnNotOffered(err)
	}
	m.backups = recovery.NewLocalBackups(m.machine())
	m.monitor = recovery.NewMonitor(m.machine())
	m.departure = recovery.NewDeparture(m.machine(), func(departs bool) (int, string) { return m.node.Load().SetDeparting(departs) })
	return nil
}

// takePart runs the machine's broker, server and scripts.
func (m *listed) takePart(ctx context.Context, command []string) (err error) {
	life, kill := context.WithCancel(context.WithoutCancel(ctx))
	m.parts = proc.NewSupervisor(life, m.log, 1)
	defer func() {
		kill()
		if b := m.cluster.broker; b != nil && errors.Is(err, machines.ErrReplaced) {
			_ = b.Close() // Another broker has its name, so it must not wait for the scripts. The error comes again below.
		}
		failure := errors.Join(m.parts.Wait(), m.cluster.close())
		if failure != nil && errors.Is(err, errReturn) {
			err = nil
		}
		err = errors.Join(err, failure)
	}()
	// A server may get shards before its launcher is ready, so after a signal it has to hand them over.
	if err := m.start(ctx); err != nil && (ctx.Err() == nil || !m.mayHaveShards()) {
		return err
	}
	m.parts.Run("jobs", false, m.followJobs)
	m.parts.Run("local backups", false, func(ctx context.Context) error {
		m.backups.Run(ctx, m.cluster.forRecovery())
		return nil
	})
	if m.cmd.Web {
		if err := m.showCluster(life); err != nil {
			return err
		}
		defer func() { m.hideCluster(err) }()
	}
	m.cmd.place.ThirdCopy = m.plan.Size > roster.Copies && !m.folder.IsShared(m.peers.View())
	m.cmd.place.Absent = len(m.peers.View().LeftOut())
	return m.train(ctx, command)
}

// mayHaveShards reports whether this machine is ready, or has started its server in a run that has begun.
func (m *listed) mayHaveShards() bool {
	hasBegun := m.peers.View().Any(func(s machines.State) bool { return s.Job != "" })
	own := m.peers.State()
	return own.Stays() || own.In(machines.Starting) && hasBegun && m.node.Load() != nil
}

// retryEvery is how often a launcher checks a condition of which nothing notifies it.
const retryEvery = 50 * time.Millisecond

// abortOf returns an error if the launcher must end its parts at once.
func abortOf(s machines.Status) error {
	switch s.Duty {
	case machines.Return:
		return errReturn
	case machines.Exit:
		return cmp.Or(s.Cause, cli.ErrStopped)
	}
	return nil
}
