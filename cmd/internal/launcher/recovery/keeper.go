package recovery

import (
	"context"
	"net"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/launcher/machines"
)

// Keeper keeps the run on a machine while no server does that: it records that the launcher has met the run, lists the machine's
// files for the others (keeper_stock.go), fetches theirs (keeper_fetch.go), and serves its own (keeper_serve.go). Each
// launcher has one, from its first handshake to its exit.
type Keeper struct {
	m     Machine
	files Files
	locks *machines.Locks

	asked   atomic.Bool  // Another launcher has asked for a file.
	serving atomic.Int32 // the requests that are being answered
	served  atomic.Int64 // bytes

	writing sync.Mutex // is held while fetched decisions go into the folder

	mu     sync.Mutex // guards the following fields
	stock  stockReader
	met    machines.Met // as it is in the folder
	warned bool         // of a failure to write that
}

// Files makes the connections over which launchers fetch files; see [machines.Peers].
type Files interface {
	DialFiles(host string) (net.Conn, error)
	ServeFiles(serve func(net.Conn))
	Depart()
}

// NewKeeper returns the Keeper of a machine, and begins to serve the machine's files.
func NewKeeper(m Machine, files Files, locks *machines.Locks) *Keeper {
	k := &Keeper{m: m, files: files, locks: locks, stock: stockReader{m: m}, met: m.Folder.Met()}
	files.ServeFiles(k.serve)
	return k
}

// Run keeps the launcher's state and its record of the run up to date, and fetches files, until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	var fetching sync.WaitGroup
	defer fetching.Wait()
	fetching.Go(func() { newFetcher(k).run(ctx) })
	machines.Await(ctx, k.m.Peers, func(machines.Status) bool {
		k.refresh()
		return false
	})
}

// Yield returns when the Keeper no longer changes the folder as if no server ran. The launcher must have got its plan.
func (k *Keeper) Yield() {
	k.writing.Lock()
	defer k.writing.Unlock()
}

// refresh lists the machine's files if any launcher may need that, and records what the launcher knows of the run.
func (k *Keeper) refresh() {
	k.mu.Lock()
	defer k.mu.Unlock()
	s := k.m.status()
	v, own := s.View, s.View[k.m.Place]
	hasNewcomer := v.Any(func(s machines.State) bool { return s.Phase != machines.Absent && s.Job == "" })
	var stock machines.Stock
	if own.KnownRun != 0 && !own.Locked && (!v.GoesOn() || own.Job == "" || hasNewcomer && v.IsKeeper(k.m.Place)) {
		stock = k.stock.read(s)
	}
	if !reflect.DeepEqual(stock, own.Stock) {
		k.m.Peers.Tell(machines.FilesChanged(func(files *machines.Files) { files.Stock = stock }))
	}
	switch {
	case own.Job != "":
		k.record(machines.Met{})
	case s.Accepted && own.KnownRun != 0 && (own.Replaces || own.Holds.Term == 0 || own.Holds.Jobless):
		k.record(k.metIn(s))
	}
}

// metIn adds what the status shows of the run to the launcher's record.
func (k *Keeper) metIn(s machines.Status) machines.Met {
	own := s.View[k.m.Place]
	met := machines.Met{Run: own.KnownRun, Replaces: own.Replaces}
	if met.Run == k.met.Run {
		met.Replaces = met.Replaces || k.met.Replaces
		met.Jobs = slices.Clone(k.met.Jobs)
	}
	for _, i := range machines.Inventories(s.Launchers(), met.Run) {
		at := slices.IndexFunc(met.Jobs, func(j machines.SeenJob) bool { return j.Name == i.Latest.Name })
		if at < 0 {
			met.Jobs = append(met.Jobs, i.Latest.SeenJob)
		} else if i.Latest.Compare(met.Jobs[at]) > 0 {
			met.Jobs[at] = i.Latest.SeenJob
		}
	}
	return met
}

func (k *Keeper) record(met machines.Met) {
	if reflect.DeepEqual(met, k.met) || !k.locks.Mark() {
		return
	}
	k.met = met
	k.m.Peers.Tell(machines.FilesChanged(func(files *machines.Files) { files.Seen = met.Jobs }))
	if err := k.m.Folder.WriteMet(met); err != nil && !k.warned {
		k.warned = true
		k.m.Say("warning: this machine cannot record that it has met the run: %v", err)
	}
}

// Depart is called when a launcher that got a signal has ended its broker, its server and its scripts. It serves the
// fetches of the others for as long as they progress, and warns if this machine leaves with the only copy of some file.
// Run must still be running.
func (k *Keeper) Depart() {
	if v := k.m.view(); k.othersGoOn() || v[k.m.Place].KnownRun == 0 || k.m.Folder.IsShared(v) {
		return
	}
	k.files.Depart()
	k.refresh()
	if k.m.state().Stock.Jobs == nil {
		return
	}
	line := machines.WaitingLine{Say: k.m.Say}
	var moved int64
	for progressed := time.Now(); time.Since(progressed) < copyPatience && !k.othersGoOn(); admin.Sleep(context.Background(), retryEvery) {
		s := k.m.status()
		if now := k.bytesMoved(s.View); now != moved {
			moved, progressed = now, time.Now()
		}
		// A replacement for this very place is not in the view, so only its requests show it.
		expectsRequest := k.asked.Load() && time.Since(progressed) < requestGap && k.onlyCopy(s) != ""
		if !s.AwaitsFetches() && k.serving.Load() == 0 && !expectsRequest {
			break
		}
		line.Show("the waiting machines to fetch the checkpoint from this one")
	}
	k.warnOfOnlyCopy()
}

// requestGap is the longest usual time between two requests of a launcher that fetches files.
const requestGap = 2 * time.Second

func (k *Keeper) othersGoOn() bool {
	others := slices.Clone(k.m.view())
	others[k.m.Place] = machines.State{}
	return others.GoesOn()
}

func (k *Keeper) bytesMoved(v machines.View) int64 {
	sum := k.served.Load()
	for _, s := range v {
		sum += s.Fetched
	}
	return sum
}

// onlyCopy returns the name of a job that needs a file of this machine which no machine without a signal has, or "".
func (k *Keeper) onlyCopy(s machines.Status) string {
	own := s.View[k.m.Place]
	for _, i := range machines.Inventories(s.Launchers(), own.Stock.Run) {
		staying := i.Among(func(s machines.State) bool { return !s.HasNotice() })
		if staying.Needs(i.Among(func(s machines.State) bool { return s.Started == own.Started })) {
			return i.Latest.Name
		}
	}
	return ""
}

// warnOfOnlyCopy does not warn if signals have stopped the run on all machines together, as Ctrl-C does.
func (k *Keeper) warnOfOnlyCopy() {
	s := k.m.status()
	othersStay := s.View.Any(func(s machines.State) bool { return s.Phase != machines.Absent && !s.HasNotice() })
	if name := k.onlyCopy(s); name != "" && !k.othersGoOn() && (othersStay || s.View[k.m.Place].End == "") {
		k.m.Say("warning: keep the folder %s of this machine: no machine that stays is known to have all its checkpoint files of job %q",
			k.m.Folder.Dir, name)
	}
}
