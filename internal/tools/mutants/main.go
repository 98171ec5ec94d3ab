// Command mutants finds the guards of a package that none of its short tests needs. A mutant is the package with one
// condition that returns early replaced by false.
//
//	go run ./internal/tools/mutants [-budget 2s] [-run TESTS] [-only FILE] FOLDER
//
// It compiles the tests once, with a switch in each condition, and records which conditions each test makes true. Each
// mutant then gets only those tests, the cheapest first, until one fails. It prints a line for each survivor.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

// search describes which mutants and tests to try.
type search struct {
	folder string
	tests  string        // a regular expression
	budget time.Duration // 0 means no limit
	only   string        // a path, or "" for all mutants
}

func main() {
	var s search
	flag.StringVar(&s.tests, "run", ".", "use only the tests that match this `expression`")
	flag.DurationVar(&s.budget, "budget", 0, "begin no further test of a mutant after this CPU time")
	flag.StringVar(&s.only, "only", "", "try only the survivors in this `file` of an earlier search")
	flag.Parse()
	if flag.NArg() != 1 {
		fmt.Fprintln(os.Stderr, "mutants: want the folder of one package, as in: make mutants PACKAGE=checkpoint")
		os.Exit(2)
	}
	s.folder = flag.Arg(0)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := s.run(ctx, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
}

// run prints the survivors, and then the totals, also if ctx ends among the mutants.
func (s search) run(ctx context.Context, out io.Writer) error {
	scratch, err := os.MkdirTemp("", "mutants")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	guards, overlay, err := instrument(s.folder, scratch)
	if err != nil {
		return err
	}
	if guards, err = s.choose(guards); err != nil {
		return err
	}
	p := program{folder: s.folder, scratch: scratch}
	if err := p.compile(ctx, overlay); err != nil {
		return err
	}
	reaching, err := p.record(ctx, s.tests)
	if err != nil {
		return err
	}
	tried, left := 0, 0
	for _, g := range guards {
		tests := withinBudget(reaching[g.id], s.budget)
		caught, err := p.catches(ctx, g, tests)
		if ctx.Err() != nil {
			break
		} else if err != nil {
			return err
		}
		tried++
		if !caught {
			left++
			fmt.Fprintf(out, "%s:%d:%strue in %d tests, of which %d ran\n", g.file, g.line, g.label(), len(reaching[g.id]), len(tests))
		}
	}
	fmt.Fprintf(out, "%d mutants: %d tried, %d caught, %d left\n", len(guards), tried, tried-left, left)
	return ctx.Err()
}

// choose returns the guards that s.only lists. Their lines may have moved since.
func (s search) choose(guards []guard) ([]guard, error) {
	if s.only == "" {
		return guards, nil
	}
	listed, err := os.ReadFile(s.only)
	return slices.DeleteFunc(guards, func(g guard) bool { return !strings.Contains(string(listed), g.label()) }), err
}

// withinBudget returns the tests that begin before the budget is spent.
func withinBudget(tests []test, budget time.Duration) []test {
	var spent time.Duration
	for i, t := range tests {
		if budget > 0 && spent >= budget {
			return tests[:i]
		}
		spent += t.cpu
	}
	return tests
}
