package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// program is the compiled tests of the package in folder, with switches.
type program struct{ folder, scratch string }

// test is one test function, or several whose names are joined by |, with its costs without a mutant.
type test struct {
	name         string
	cpu, elapsed time.Duration
}

func (p program) path(name string) string { return filepath.Join(p.scratch, name) }

func (p program) compile(ctx context.Context, overlay string) error {
	cmd := exec.CommandContext(ctx, "go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", overlay, "-o", p.path("tests"), ".")
	cmd.Dir = p.folder
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("compiling the tests of %s: %w\n%s", p.folder, err, out)
	}
	return nil
}

var testName = regexp.MustCompile(`(?m)^(Test|Fuzz|Example)\S*$`)

// record runs each test that matches pattern alone. It returns the tests that make each guard true, the cheapest first.
func (p program) record(ctx context.Context, pattern string) (map[int][]test, error) {
	list := exec.CommandContext(ctx, p.path("tests"), "-test.list", pattern)
	list.Dir = p.folder
	names, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("listing the tests of %s: %w", p.folder, err)
	}
	if !testName.Match(names) {
		return nil, fmt.Errorf("no test of %s matches %q", p.folder, pattern)
	}
	startup := cpuTime(list)
	reaching := map[int][]test{}
	for _, name := range testName.FindAllString(string(names), -1) {
		if err := os.WriteFile(p.path("hits"), nil, 0o600); err != nil {
			return nil, err
		}
		t, err := p.run(ctx, test{name, time.Minute, time.Minute}, "MUTANT_HITS="+p.path("hits"))
		if err != nil {
			return nil, fmt.Errorf("%s fails without a mutant: %w", name, err)
		}
		t.cpu = max(time.Millisecond, t.cpu-startup)
		hits, err := os.ReadFile(p.path("hits"))
		if err != nil {
			return nil, err
		}
		for _, field := range slices.Compact(slices.Sorted(strings.FieldsSeq(string(hits)))) { // A child process repeats IDs.
			id, _ := strconv.Atoi(field) // No guard has the ID 0.
			reaching[id] = append(reaching[id], t)
		}
	}
	for _, tests := range reaching {
		slices.SortFunc(tests, func(a, b test) int { return cmp.Compare(a.cpu, b.cpu) })
	}
	return reaching, nil
}

// catches reports whether one of the tests fails without the guard. Tests that are about as cheap as the start of a
// process share one.
func (p program) catches(ctx context.Context, g guard, tests []test) (bool, error) {
	const shareBelow = 100 * time.Millisecond
	for len(tests) > 0 {
		batch := tests[0]
		for tests = tests[1:]; len(tests) > 0 && batch.cpu+tests[0].cpu < shareBelow; tests = tests[1:] {
			batch = test{batch.name + "|" + tests[0].name, batch.cpu + tests[0].cpu, batch.elapsed + tests[0].elapsed}
		}
		if _, err := p.run(ctx, batch, fmt.Sprint("MUTANT=", g.id)); errors.As(err, new(*exec.ExitError)) {
			return true, nil
		} else if err != nil {
			return false, err
		}
	}
	return false, nil
}

// run runs a test with a further environment variable, and returns its costs. A mutant may loop, hang or allocate without
// end, so the test fails if it needs 3 GB, or several times the costs in t.
func (p program) run(ctx context.Context, t test, variable string) (test, error) {
	if err := os.MkdirAll(p.path("t"), 0o700); err != nil {
		return t, err
	}
	defer os.RemoveAll(p.path("t"))
	limited := fmt.Sprintf(`ulimit -c 0; ulimit -d 3000000; ulimit -t %d; exec "$0" "$@"`, 1+int(5*t.cpu.Seconds()))
	cmd := exec.CommandContext(ctx, "sh", "-c", limited, p.path("tests"), "-test.short", "-test.failfast", "-test.run", "^("+t.name+")$",
		"-test.timeout", (10*time.Second + 3*t.elapsed).String())
	cmd.Dir = p.folder
	cmd.Env = append(os.Environ(), variable, "TMPDIR="+p.path("t"), "RAPID_SEED=1", "RAPID_NOFAILFILE=true", "RAPID_SHRINKTIME=0s")
	began := time.Now()
	if err := cmd.Run(); err != nil {
		return t, err
	}
	return test{t.name, cpuTime(cmd), time.Since(began)}, nil
}

func cpuTime(ended *exec.Cmd) time.Duration {
	return ended.ProcessState.UserTime() + ended.ProcessState.SystemTime()
}
