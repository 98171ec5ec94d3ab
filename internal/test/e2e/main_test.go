package e2e

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"strings"
	"sync"
	"testing"
	"time"
)

// binDir holds the commands and nothing else, so that whatever runs from it is
// a process of this test run.
var binDir string

// quick is the test that -short leaves. `make test-slow` runs the others.
const quick = "^TestKillWorkerAndServer$"

func TestMain(m *testing.M) {
	flag.Parse()
	if run := flag.Lookup("test.run"); testing.Short() && run.Value.String() == "" {
		if err := run.Value.Set(quick); err != nil {
			panic(err)
		}
	}
	// Most of the time is spent waiting, so more tests run at a time than there
	// are processors; fewer with the race detector, under which they compute.
	parallel := "6"
	if raceBuilt {
		parallel = "3"
	}
	if f := flag.Lookup("test.parallel"); f.Value.String() == fmt.Sprint(runtime.GOMAXPROCS(0)) {
		if err := f.Value.Set(parallel); err != nil {
			panic(err)
		}
	}
	dir, err := os.MkdirTemp("", "tributary-e2e-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	binDir = dir
	before := runtime.NumGoroutine()
	code := m.Run()
	code = max(code, noProcesses(), noGoroutines(before))
	if err := os.RemoveAll(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// build makes the commands, once per test run: with the race detector if the
// test has it and there is a C compiler, which the detector needs.
var build = sync.OnceValue(func() error {
	if from := os.Getenv(parentBinDir); from != "" {
		link := func(name string) error { return os.Link(filepath.Join(from, name), filepath.Join(binDir, name)) }
		return errors.Join(link("ps"), link("worker"))
	}
	return buildInto(binDir, raceBuilt && haveC())
})

// parentBinDir is the variable in which a test process passes its built commands to a test process that it starts.
// The child makes hard links to them, so that each finds its own processes by their path.
const parentBinDir = "E2E_PARENT_BIN"

// buildPlain makes them again in the folder plain as people use them, for tests
// of what the detector makes ten times slower.
var buildPlain = sync.OnceValue(func() error {
	if !raceBuilt {
		return errors.Join(build(), os.Symlink(".", filepath.Join(binDir, plain)))
	}
	return buildInto(filepath.Join(binDir, plain), false)
})

const plain = "plain"

func buildInto(dir string, race bool) error {
	root, err := filepath.Abs("../../..")
	if err != nil {
		return err
	}
	if err := dependOn(root); err != nil {
		return err
	}
	return goBuild(dir+string(filepath.Separator), race, "./cmd/ps", "./cmd/worker")
}

// goBuild builds packages of this module with the flags of the Makefile, so that it finds them in the build cache.
func goBuild(output string, race bool, packages ...string) error {
	args := []string{"build", "-trimpath", "-ldflags=-s -w", fmt.Sprint("-race=", race), "-o", output}
	cmd := exec.Command("go", append(args, packages...)...)
	cmd.Dir = "../../.."
	if !race {
		cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0")
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%v: %w\n%s", cmd.Args, err, out)
	}
	return nil
}

func haveC() bool {
	out, err := exec.Command("go", "env", "CC").Output()
	cc := strings.Fields(string(out))
	if err != nil || len(cc) == 0 {
		return false
	}
	_, err = exec.LookPath(cc[0])
	return err == nil
}

// dependOn looks at every source file, so that the test cache notices when one
// changes: it does not know what `go build` reads.
func dependOn(root string) error {
	return filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && path != root && strings.HasPrefix(d.Name(), ".") {
			return filepath.SkipDir
		}
		if name := d.Name(); strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go") || name == "go.mod" {
			_, err = os.Stat(path)
		}
		return err
	})
}

// noProcesses fails the run, and cleans up, if a process of ours is left.
func noProcesses() int {
	left := processes("")
	for end := time.Now().Add(time.Minute); len(left) > 0 && time.Now().Before(end); left = processes("") {
		<-time.After(pollEvery)
	}
	for _, p := range left {
		fmt.Fprintf(os.Stderr, "FAIL: process %d was left behind: %s\n", p.pid, p.line)
		if x, err := os.FindProcess(p.pid); err == nil {
			x.Kill() // it may be gone by now
		}
	}
	return min(len(left), 1)
}

// noGoroutines fails the run if more goroutines are left than there were.
func noGoroutines(before int) int {
	for end := time.Now().Add(time.Minute); time.Now().Before(end); {
		if runtime.NumGoroutine() <= before {
			return 0
		}
		<-time.After(pollEvery)
	}
	fmt.Fprintf(os.Stderr, "FAIL: %d goroutines are left, %d at the start\n", runtime.NumGoroutine(), before)
	if err := pprof.Lookup("goroutine").WriteTo(os.Stderr, 1); err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	return 1
}
