//go:build unix

package advice

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"tributary/internal/test/ports"
	"tributary/internal/test/tier"
)

var (
	patience = flag.Duration("patience", 2*time.Minute, "longest wait for one line of a case")
	program  = flag.String("program", "", "absolute path of the program tributary (default: build it)")
)

// TestCases brings about each situation, follows the advice and checks that it helps. -run 'TestCases/NAME' runs one.
func TestCases(t *testing.T) {
	if testing.Short() {
		t.Skip("SKIPPED, NOT TESTED: the cases start processes; use `make test-slow`")
	}
	bin := t.TempDir()
	if *program != "" {
		if err := os.Symlink(*program, filepath.Join(bin, "tributary")); err != nil {
			t.Fatal(err)
		}
	} else if out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", filepath.Join(bin, "tributary"), "tributary/cmd/ps").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	findMessages(t, os.DirFS("../../../..")) // The test cache then knows that the result depends on the source.
	for _, s := range slices.DeleteFunc(readSections(t), func(s *section) bool { return !s.isCase() }) {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			newShell(t, bin).run(s.lines)
		})
	}
}

// shell runs the lines of one case.
type shell struct {
	t       *testing.T
	dir     string
	env     []string
	procs   map[string]*process
	last    *process // its output is what the next lines check
	repeat  string   // the command of the last line, if that began with ~
	advised string   // the text that the last advice line has matched
	at      line
}

// newShell prepares a folder with the files of testdata/files. PORT and PORT2 to PORT6 are free ports.
func newShell(t *testing.T, bin string) *shell {
	s := &shell{t: t, dir: t.TempDir(), procs: map[string]*process{}}
	free, _ := ports.Free(t, 6)
	s.env = slices.DeleteFunc(os.Environ(), func(e string) bool { return strings.HasPrefix(e, "TRIBUTARY_") })
	s.env = append(s.env, "PATH="+bin+string(filepath.ListSeparator)+os.Getenv("PATH"), fmt.Sprint("PORT=", free[0]))
	for i, port := range free[1:] {
		s.env = append(s.env, fmt.Sprintf("PORT%d=%d", i+2, port))
	}
	root, err := filepath.Abs("../../../..")
	s.check(err)
	s.env = append(s.env, "SOURCE="+root)
	s.check(os.CopyFS(s.dir, os.DirFS("testdata/files")))
	return s
}

func (s *shell) check(err error) {
	if err == nil {
		return
	}
	output := ""
	if s.last != nil {
		output = fmt.Sprintf("\n%s:\n%s", s.last.command, s.last.output())
	}
	s.t.Fatalf("%s: %s %s: %v%s", s.at.where, s.at.verb, s.at.rest, err, output)
}

func (s *shell) run(lines []line) {
	for _, s.at = range lines {
		rest, repeat := s.at.rest, s.repeat
		switch s.repeat = ""; s.at.verb {
		case "$", "!":
			s.finish(rest, s.at.verb == "$")
		case "~":
			s.repeat = rest
			s.wait(s.start(rest))
		case "&":
			name, command, _ := strings.Cut(rest, " ")
			s.procs[name] = s.start("exec " + command)
		case "kill", "stop", "wait", "log":
			if s.last = s.procs[rest]; s.last == nil {
				s.check(errors.New("no such process"))
			}
			if sig, ok := map[string]syscall.Signal{"kill": syscall.SIGKILL, "stop": syscall.SIGTERM}[s.at.verb]; ok {
				s.last.signal(sig)
			}
			if s.at.verb != "log" {
				s.wait(s.last)
			}
		case "cluster":
			s.cluster(rest)
		case ">":
			s.advised = s.expect(rest, repeat)
		case "advice":
			s.advised = s.expect(rest, repeat)
		case "follow":
			i := strings.LastIndex(s.advised, "tributary ")
			if i < 0 {
				s.check(errors.New("the last advice names no command"))
			}
			s.finish(strings.TrimSuffix(s.advised[i:], ")")+" "+rest, true)
		case "long":
			tier.Long(s.t)
		default:
			s.check(errors.New("unknown kind of line; see doc.go"))
		}
	}
}

func (s *shell) cluster(servers string) {
	n, err := strconv.Atoi(servers)
	s.check(err)
	s.procs["broker"] = s.start("exec tributary broker --dir broker --port $PORT")
	s.env = append(s.env, "TRIBUTARY_NATS="+strings.TrimPrefix(s.expect("broker at nats://%s", ""), "broker at "))
	for i := range n {
		name := fmt.Sprint("ps-", i+1)
		s.procs[name] = s.start(fmt.Sprintf("exec tributary serve --lease-ttl 1s --name %s --dir %[1]s", name))
	}
	for i := range n {
		s.wait(s.start("tributary nodes"))
		s.expect(fmt.Sprint("ps-", i+1, " "), "tributary nodes")
	}
}

var verb = regexp.MustCompile(`%(\[\d+\])?[\d.]*(\[\d+\])?[a-z]`)

// expect waits until the last output contains text, and returns that part. It runs the command repeat, unless that is
// empty, as often as needed.
func (s *shell) expect(text, repeat string) string {
	parts := verb.Split(text, -1)
	for i := range parts {
		parts[i] = regexp.QuoteMeta(parts[i])
	}
	pattern := strings.Join(parts, ".*?")
	if parts[len(parts)-1] == "" {
		pattern += "[^ ;,`)]*[^ ;,`).]" // The text ends with a value.
	}
	wanted, tick, end := regexp.MustCompile(pattern), time.Tick(20*time.Millisecond), time.Now().Add(*patience)
	for ; ; <-tick {
		ended := s.last.ended()
		if found := wanted.FindString(strings.Join(strings.Fields(s.last.output()), " ") + " "); found != "" {
			return found
		}
		if ended && repeat == "" || time.Now().After(end) {
			s.check(errors.New("the output lacks this text"))
		}
		if ended {
			s.wait(s.start("sleep 0.2; " + repeat))
		}
	}
}

// finish runs a command to its end, which must be a success or else a failure.
func (s *shell) finish(command string, succeeds bool) {
	p := s.start(command)
	if s.wait(p); p.cmd.ProcessState.Success() != succeeds {
		s.check(errors.New(p.cmd.ProcessState.String()))
	}
}

func (s *shell) wait(p *process) {
	select {
	case <-p.done:
	case <-time.After(*patience):
		s.check(errors.New("the command does not end"))
	}
}

// process is a command of a case with all that it starts.
type process struct {
	command string
	cmd     *exec.Cmd
	file    string // has its output
	done    chan struct{}
}

func (s *shell) start(command string) *process {
	out, err := os.CreateTemp(s.t.TempDir(), "output")
	s.check(err)
	defer out.Close() // The child has its own.
	p := &process{command: command, cmd: exec.Command("sh", "-c", command), file: out.Name(), done: make(chan struct{})}
	p.cmd.Dir, p.cmd.Env, p.cmd.Stdout, p.cmd.Stderr = s.dir, s.env, out, out
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	s.check(p.cmd.Start())
	go func() {
		_ = p.cmd.Wait() // ProcessState has the result.
		close(p.done)
	}()
	s.t.Cleanup(func() {
		p.signal(syscall.SIGKILL)
		<-p.done
	})
	s.last = p
	return p
}

func (p *process) signal(sig syscall.Signal) {
	if !p.ended() {
		_ = syscall.Kill(-p.cmd.Process.Pid, sig) // It may have ended just now.
	}
}

func (p *process) ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

func (p *process) output() string {
	b, _ := os.ReadFile(p.file) // An unreadable output lacks what is expected.
	return string(b)
}
