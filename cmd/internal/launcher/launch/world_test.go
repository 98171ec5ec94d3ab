package launch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"tributary/cmd/internal/frontend/cli"
	"tributary/internal/base/wake"
	"tributary/internal/test/bubble"
)

// world runs real launchers with real peers, servers, workers and folders in virtual time. Their connections and their
// brokers are in memory (world_network_test.go, world_brokers_test.go), and a script is a goroutine (world_script_test.go).
// A seed fixes the flags and the events, but not the order of goroutines.
type world struct {
	*testing.T
	random   *rand.Rand
	began    time.Time
	flags    Cmd
	keys     string // the folder of the run's keys
	unknown  string // a host name that does not resolve
	machines []*machine
	running  sync.WaitGroup

	floor   atomic.Uint64 // No script may get an earlier step.
	reached atomic.Uint64 // the step that a script has got last
	mayEnd  atomic.Bool   // The job has finished, or a command has stopped it.
	saves   lastSaves

	refusesStandIns atomic.Bool

	mu         sync.Mutex // guards the following fields
	listeners  map[string]*listener
	clusters   map[string]*memoryCluster
	transcript strings.Builder
}

// machine is one place of the list. Only the goroutine of the test changes its fields.
type machine struct {
	*boot     // the latest one
	name      string
	processes int
	dir       string
}

// boot is one launcher from its start to its exit. It implements [system].
type boot struct {
	w      *world
	host   string
	alive  context.Context // ends when the launcher is killed or has exited
	die    func()
	silent atomic.Bool // The machine has lost power, so its connections stay open.
	signal func()
	status atomic.Int32
	said   strings.Builder // its console; guarded by w.mu

	cluster  atomic.Pointer[memoryCluster]
	lags     atomic.Bool  // Its broker has not caught up with the others.
	slowness atomic.Int64 // how long it waits before each read of a connection, in nanoseconds
	fault    atomic.Value // the [fault] of its scripts
	steps    atomic.Int64 // counts the steps that its scripts have got
}

// These are the exit statuses of a launcher.
const (
	succeeded  = 0
	failed     = 1
	killed     = 137
	terminated = 143
	stillRuns  = -1
)

// inWorld calls test with a world whose machines are all down.
func inWorld(t *testing.T, seed int, test func(*world)) {
	keys, script := filepath.Join(t.TempDir(), keysDir), filepath.Join(t.TempDir(), "fit.py")
	self, err := os.Executable()
	if err = errors.Join(err, createKeys(keys, []string{"tls://a:24222"}), os.WriteFile(script, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	today := time.Now()
	bubble.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(today.Truncate(time.Second)) + time.Second) // Files and keys get their times from the real clock.
		w := &world{T: t, random: rand.New(rand.NewPCG(uint64(seed), 0)), began: time.Now(), keys: keys,
			listeners: map[string]*listener{}, clusters: map[string]*memoryCluster{}}
		w.flags = Cmd{Python: self, Script: []string{script}, StepTimeout: new(time.Minute)}
		w.flags.Wait = 30 * time.Second
		defer w.close()
		test(w)
	})
}

func (w *world) close() {
	for _, m := range w.machines {
		if m.boot != nil {
			m.abort()
		}
	}
	if w.Failed() {
		w.mu.Lock()
		w.Log("\n" + w.transcript.String())
		w.mu.Unlock()
	}
	w.running.Wait()
	time.Sleep(time.Minute) // A process would take its last goroutines with it.
}

func (w *world) check(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// note adds a line to the transcript, which a failed test prints.
func (w *world) note(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fmt.Fprintf(&w.transcript, "%6.2f %s\n", time.Since(w.began).Seconds(), fmt.Sprintf(format, args...))
}

func (w *world) await(what string, holds func() bool) {
	w.Helper()
	for end := time.Now().Add(3 * time.Minute); !holds(); time.Sleep(wake.Grid) {
		if w.Failed() || time.Now().After(end) {
			w.Fatalf("waited in vain for %s", what)
		}
	}
}

// addMachine extends the list by a machine with the given -n.
func (w *world) addMachine(processes int) {
	m := &machine{name: string(rune('a' + len(w.machines))), processes: processes}
	w.machines = append(w.machines, m)
	w.flags.Machines = strings.TrimPrefix(w.flags.Machines+","+m.name, ",")
	w.replaceDisk(m)
}

// replaceDisk gives a machine a folder with only the keys.
func (w *world) replaceDisk(m *machine) {
	w.note("%s gets an empty disk", m.name)
	m.dir = w.TempDir()
	w.check(os.Symlink(w.keys, filepath.Join(m.dir, keysDir)))
}

// start runs the command on a machine.
func (w *world) start(m *machine, changes ...func(*Cmd)) {
	w.note("%s starts", m.name)
	signalled, signal := context.WithCancel(context.Background())
	b := &boot{w: w, host: m.name, signal: signal}
	b.alive, b.die = context.WithCancel(context.Background())
	b.status.Store(stillRuns)
	b.fault.Store(healthy)
	m.boot = b
	c := w.flags
	c.Nproc, c.Dir = m.processes, m.dir
	for _, change := range changes {
		change(&c)
	}
	w.running.Go(func() {
		defer b.die()
		err := c.runOn(signalled, b, &console{stdout: b, stderr: b})
		if err != nil {
			fmt.Fprintln(b, err)
		}
		status := exitStatus(signalled, err)
		mayEnd := w.mayEnd.Load()
		if !b.status.CompareAndSwap(stillRuns, status) {
			return
		}
		w.note("%s ends with status %d", b.host, status)
		if status == succeeded && c.UntilFinished && !mayEnd {
			w.Errorf("%s ends with status 0 under --until-finished, but the job is unfinished", b.host)
		}
	})
}

// exitStatus returns the status that package cli gives a command.
func exitStatus(signalled context.Context, err error) int32 {
	switch {
	case signalled.Err() != nil && (errors.Is(err, cli.ErrStopped) || errors.Is(err, context.Canceled)):
		return terminated
	case err == nil || errors.Is(err, cli.ErrStopped):
		return succeeded
	}
	return failed
}

// kill ends a machine at once. Goroutines cannot be killed, so the launcher is cut off and unwinds in its old folder,
// and the machine keeps a copy of the folder as it is now.
func (w *world) kill(m *machine, losesPower bool) {
	w.note("%s is killed; it loses power: %v", m.name, losesPower)
	synctest.Wait()
	old := m.dir
	m.dir = w.TempDir()
	w.check(os.CopyFS(m.dir, os.DirFS(old)))
	m.silent.Store(losesPower)
	m.abort()
	synctest.Wait()
}

func (b *boot) abort() {
	b.status.CompareAndSwap(stillRuns, killed)
	b.die()
	b.signal()
}

func (b *boot) runs() bool { return b.status.Load() == stillRuns }

// whileAlive returns a context that also ends when the launcher is killed.
func (b *boot) whileAlive(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(b.alive, cancel)
	return ctx, cancel
}

// Write takes a line of the launcher's console.
func (b *boot) Write(line []byte) (int, error) {
	if b.runs() {
		b.w.note("  %s: %s", b.host, bytes.TrimSpace(line))
	}
	b.w.mu.Lock()
	defer b.w.mu.Unlock()
	return b.said.Write(line)
}

func (b *boot) hasSaid(text string) bool {
	b.w.mu.Lock()
	defer b.w.mu.Unlock()
	return strings.Contains(b.said.String(), text)
}
