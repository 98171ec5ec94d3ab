package e2e

import (
	"cmp"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"tributary/internal/base/loopback"
)

const (
	pollEvery = 10 * time.Millisecond
	// patience is the longest wait for anything that must happen: generous,
	// because the machine may be busy with other things.
	patience = 3 * time.Minute
)

// await polls until cond holds; what describes the state at the end.
func await(t *testing.T, within time.Duration, what func() string, cond func() bool) {
	t.Helper()
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for end := time.Now().Add(within); !cond(); <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("not within %v: %s", within, what())
		}
	}
}

func say(s string) func() string { return func() string { return s } }

// proc is a process of one of our commands. Its output goes to a file.
type proc struct {
	t     *testing.T
	name  string
	cmd   *exec.Cmd
	out   string
	begun time.Time
	ended chan struct{} // closed once it has been waited for
}

// start runs a command, such as "ps" "broker", until it ends or the test does.
// A failed test shows the end of its output.
func start(t *testing.T, name, bin string, args ...string) *proc {
	t.Helper()
	return startIn(t, "", name, bin, args...)
}

// startIn is like start in the folder dir, or in a new one if dir is empty.
func startIn(t *testing.T, dir, name, bin string, args ...string) *proc {
	t.Helper()
	if err := build(); err != nil {
		t.Fatal(err)
	}
	f, err := os.CreateTemp(t.TempDir(), name+"-*.out")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close() // the child has its own
	p := &proc{t: t, name: name, out: f.Name(), ended: make(chan struct{})}
	p.cmd = exec.Command(filepath.Join(binDir, bin), args...)
	p.cmd.Dir = cmp.Or(dir, filepath.Dir(f.Name()))
	p.cmd.Stdout, p.cmd.Stderr = f, f
	p.cmd.Env = environment(t)
	p.cmd.SysProcAttr = ownGroup()
	p.begun = time.Now()
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() { // until the process ends, which the cleanup waits for
		p.cmd.Wait() // the exit code is asked for later
		close(p.ended)
	}()
	t.Cleanup(func() {
		p.kill()
		if t.Failed() {
			t.Logf("output of %s (%s %s):\n%s", name, bin, strings.Join(args, " "), tail(p.output()))
		}
	})
	return p
}

// marker is the variable by which the processes of a test are found, those
// that they started included.
const marker = "E2E_TEST"

// environment is ours without the variables that set flags; those that
// choose the kernels and the coding stay.
func environment(t *testing.T) []string {
	env := []string{marker + "=" + t.Name()}
	for _, e := range os.Environ() {
		if !strings.HasPrefix(e, "TRIBUTARY_") || strings.HasPrefix(e, "TRIBUTARY_VEC=") || strings.HasPrefix(e, "TRIBUTARY_LOSSLESS=") {
			env = append(env, e)
		}
	}
	if variable, ok := testVariables.Load(t); ok {
		env = append(env, variable.(string))
	}
	return env
}

// testVariables holds a further NAME=VALUE for the processes of some tests, which may run in parallel with others.
var testVariables sync.Map

// setVariable gives the processes that t starts a variable, until unset is called.
func setVariable(t *testing.T, variable string) (unset func()) {
	testVariables.Store(t, variable)
	return func() { testVariables.Delete(t) }
}

// userToken returns the token of the brokers that tests start without a credential. Clients find it by themselves,
// unless they connect through a proxy or are of another kind.
func userToken(t *testing.T) string {
	t.Helper()
	token, err := loopback.UserToken()
	if err != nil {
		t.Fatal(err)
	}
	return token
}

func tail(s string) string {
	const most = 6000
	if len(s) > most {
		return "… " + s[len(s)-most:]
	}
	return s
}

func (p *proc) pid() int { return p.cmd.Process.Pid }

// kill sends SIGKILL to the process and what it started in its group. It waits for the process to end, so that a
// successor finds its folder and ports free.
func (p *proc) kill() {
	if p.alive() {
		syscall.Kill(-p.pid(), syscall.SIGKILL) // it may have ended just now
	}
	<-p.ended
}

func (p *proc) alive() bool {
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

// signal sends a signal to the process alone.
func (p *proc) signal(s syscall.Signal) {
	p.t.Helper()
	if err := p.cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		p.t.Fatal(err)
	}
}

func (p *proc) output() string {
	b, err := os.ReadFile(p.out)
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// progressLine matches the lines that a command prints only if its work takes long.
var progressLine = regexp.MustCompile(`(?m)^(tributary: )?(waiting for a broker .*i/o timeout|reading the (model|backup|checkpoint): |counting the rows ).*\n`)

// isOneLine reports whether output has exactly one line besides those about progress, which depend on the machine's load.
func isOneLine(output string) bool {
	return strings.Count(progressLine.ReplaceAllString(output, ""), "\n") == 1
}

// says waits until the output contains text, which must be before the process
// ends, and returns how long that took since it was started.
func (p *proc) says(text string, within time.Duration) time.Duration {
	p.t.Helper()
	await(p.t, within, func() string { return p.name + " does not say " + strconv.Quote(text) + ":\n" + tail(p.output()) },
		func() bool {
			over := !p.alive() // asked first: what it said last is in the file by then
			if strings.Contains(p.output(), text) {
				return true
			}
			if over {
				p.t.Fatalf("%s ended without saying %q:\n%s", p.name, text, tail(p.output()))
			}
			return false
		})
	return time.Since(p.begun)
}

// exits waits until the process has ended and returns its exit code (−1 if a
// signal ended it) and how long it ran.
func (p *proc) exits(within time.Duration) (int, time.Duration) {
	p.t.Helper()
	select {
	case <-p.ended:
	case <-time.After(within):
		p.t.Fatalf("%s does not end within %v:\n%s", p.name, within, tail(p.output()))
	}
	return p.cmd.ProcessState.ExitCode(), time.Since(p.begun)
}

// succeeds waits until the process has ended well and returns its output.
func (p *proc) succeeds() string {
	p.t.Helper()
	if code, _ := p.exits(patience); code != 0 {
		p.t.Fatalf("%s: exit code %d, want 0:\n%s", p.name, code, tail(p.output()))
	}
	return p.output()
}

// found is a process of this test run, whoever started it.
type found struct {
	pid  int
	line string // its command line
}

// processes lists the live processes that run one of our commands, all or
// those that the test of a name started, directly or not. Where there is no
// /proc it finds none.
func processes(test string) []found {
	names, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		return nil
	}
	var all []found
	for _, dir := range names {
		exe, err := os.Readlink(filepath.Join(dir, "exe"))
		if err != nil || !strings.HasPrefix(exe, binDir) {
			continue // gone, a zombie, or not ours
		}
		if env, err := os.ReadFile(filepath.Join(dir, "environ")); test != "" && (err != nil || !strings.Contains("\x00"+string(env), "\x00"+marker+"="+test+"\x00")) {
			continue
		}
		line, err := os.ReadFile(filepath.Join(dir, "cmdline"))
		if err != nil {
			continue
		}
		pid, err := strconv.Atoi(filepath.Base(dir))
		if err != nil {
			continue
		}
		all = append(all, found{pid, strings.ReplaceAll(strings.TrimRight(string(line), "\x00"), "\x00", " ")})
	}
	return all
}

// none waits until nothing that the test started runs any more.
func none(t *testing.T, within time.Duration) {
	t.Helper()
	var left []found
	await(t, within, func() string { return "these processes still run: " + lines(left) }, func() bool {
		left = processes(t.Name())
		return len(left) == 0
	})
}

func lines(ps []found) string {
	var b strings.Builder
	for _, p := range ps {
		b.WriteString("\n" + strconv.Itoa(p.pid) + " " + p.line)
	}
	return b.String()
}
