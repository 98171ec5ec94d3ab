package federated

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"tributary/fedopt"
	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
	"tributary/internal/test/bubble"
	"tributary/measure"
	"tributary/worker"
)

// scriptedSites is a lane whose sites follow a script, which has a word for each round and in it a letter for each
// site. A digit is the minutes that a call takes, with f the call fails at once, and with x the site is dead.
type scriptedSites struct {
	quadraticLane
	script []string
	done   atomic.Uint64 // the number of completed rounds
}

func (s *scriptedSites) wait(ctx context.Context, c worker.SiteCall) error {
	var answer <-chan time.Time
	if letter := s.script[c.Round-1][c.Client]; letter == 'f' {
		return &LeftOut{Reason: "raised OSError", Err: errSite}
	} else if letter != 'x' {
		answer = time.After(time.Duration(letter-'0') * time.Minute)
	}
	select {
	case <-answer:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(time.Hour):
		return fmt.Errorf("round %d is stuck", c.Round)
	}
}

// Train computes first, so a late call leaves its result in r.
func (s *scriptedSites) Train(ctx context.Context, c worker.SiteCall, r *fedopt.Round[float32]) ([]float32, measure.Answer, error) {
	trained, answer, _ := s.quadraticLane.Train(ctx, c, r)
	return trained, answer, s.wait(ctx, c)
}

func (s *scriptedSites) Evaluate(ctx context.Context, c worker.SiteCall, _ []float32) (measure.Answer, error) {
	return measure.Answer{Examples: 1, Loss: float64(c.Client)}, s.wait(ctx, c)
}

// scriptedStudy returns a job of SCAFFOLD at the sites a to d.
func scriptedStudy(t *testing.T, script, federated, more string) Custom {
	sites := &scriptedSites{script: strings.Fields(script)}
	c := study(t, "abcd", "", fmt.Sprintf("rounds: %d, %s", len(sites.script), federated), "strategy: SCAFFOLD, "+more)
	sites.work, _ = c.Record.Spec.LocalWork()
	c.Lanes = slices.Repeat([]Lane{sites}, 4)
	c.Reachable = func(site int) bool { return sites.script[sites.done.Load()][site] != 'x' }
	c.Hooks.AfterRound = func(_ context.Context, q *round.Question, _ []float32) (bool, error) {
		sites.done.Store(q.Round)
		return false, nil
	}
	return c
}

// countedSites returns a word for each round, with the sites whose updates it has counted.
func countedSites(rounds []*watch.Round) (words []string) {
	for _, r := range rounds {
		var word string
		for _, c := range r.Clients {
			if c.Outcome == watch.Counted {
				word += c.Site
			}
		}
		words = append(words, word)
	}
	return words
}

// choosing returns a hook that invites the sites in the word of each round.
func choosing(words []string) func(context.Context, *round.Question) (round.Choice, error) {
	return func(_ context.Context, q *round.Question) (round.Choice, error) {
		choice := round.Choice{}
		for _, site := range words[q.Round-1] {
			choice[int(site-'a')] = []byte("{}")
		}
		return choice, nil
	}
}

// wantModelOf checks that w is the model of a study without a deadline that invites only the given sites.
func wantModelOf(t *testing.T, w []float32, words []string) {
	t.Helper()
	c := scriptedStudy(t, strings.Repeat("0000 ", len(words)), "", "")
	c.Hooks.Configure = choosing(words)
	if want, _, err := resumeStudy(t, t.TempDir(), c); err != nil || !slices.Equal(w, want) {
		t.Errorf("the model is %v, and that of the sites %v is %v, %v", w, words, want, err)
	}
}

const fiveMinutes = "closing: {deadline: 5m, quorum: 2}, "

func TestSiteDeadline(t *testing.T) {
	for name, x := range map[string]struct {
		script, federated, more, invited, counted string
		minutes                                   float64
	}{
		"all in time":                     {script: "1234", counted: "abcd", minutes: 4},
		"late":                            {script: "1111 1119 1119 1111", counted: "abcd abc abc abcd", minutes: 12},
		"late is not bad":                 {script: "1119 1111", more: "on_bad: halt", counted: "abc abcd", minutes: 6},
		"no quorum at the deadline":       {script: "1789", counted: "ab", minutes: 7},
		"each death costs one deadline":   {script: "1x11 1x12 1x11 1311 1x11", counted: "acd acd acd abcd acd", minutes: 5 + 2 + 1 + 3 + 5},
		"evaluation":                      {script: "1x19 1x11", federated: "fraction_evaluate: 1", counted: "ac acd", minutes: 12},
		"failures wait for a slow site":   {script: "f1f8", counted: "bd", minutes: 8},
		"failures wait for no dead site":  {script: "f1fx", counted: "b", minutes: 5},
		"all have answered":               {script: "f1ff", counted: "b", minutes: 1},
		"fewer than a quorum are invited": {script: "1711", invited: "b", counted: "b", minutes: 7},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c, began := scriptedStudy(t, x.script, x.federated, fiveMinutes+x.more), time.Now()
				if x.invited != "" {
					c.Hooks.Configure = choosing(strings.Fields(x.invited))
				}
				w, rounds, err := resumeStudy(t, t.TempDir(), c)
				words := countedSites(rounds)
				if took := time.Since(began); err != nil || strings.Join(words, " ") != x.counted || took.Minutes() != x.minutes {
					t.Fatalf("it counts %v in %v, with the error %v", words, took, err)
				}
				for i, r := range rounds {
					if x.federated != "" && (strings.Join(r.EvaluatedBy, "") != words[i] || r.Judges != len(words[i])) {
						t.Errorf("round %d was evaluated by %v", r.Round, r.EvaluatedBy)
					}
				}
				wantModelOf(t, w, words)
			})
		})
	}
}

func TestDeadSitesMakeNoQuorum(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		if _, _, err := resumeStudy(t, t.TempDir(), scriptedStudy(t, "11xx 1xxx", "", fiveMinutes)); err == nil || !strings.Contains(err.Error(), "round 2 is stuck") {
			t.Errorf("got %v, want a round 2 that waits", err)
		}
	})
}

// Without the failed site there is no quorum, so only its error can end the calls of the silent sites.
func TestFatalErrorCancelsOtherCalls(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := &siteDeadline{limit: 5 * time.Minute, quorum: 2, missed: map[int]bool{}}
		began := time.Now()
		err := d.callAll(t.Context(), "round 1", 3, []int{0, 1, 2}, func(ctx context.Context, _, site int) (bool, error) {
			select {
			case <-time.After([]time.Duration{time.Hour, time.Minute, time.Hour}[site]):
				return false, errSite
			case <-ctx.Done():
				return false, context.Cause(ctx)
			}
		})
		if took := time.Since(began); !errors.Is(err, errSite) || took != time.Minute {
			t.Errorf("got %v after %v, want the site's error after a minute", err, took)
		}
	})
}

func TestSamplesPassOverGoneSites(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := scriptedStudy(t, strings.Repeat("1x11 ", 12), "fraction_train: 0.75, fraction_evaluate: 0.75", fiveMinutes)
		_, rounds, err := resumeStudy(t, t.TempDir(), c)
		answers := len(strings.Join(countedSites(rounds), ""))
		for _, r := range rounds {
			answers += len(r.ClientEvaluations)
		}
		if err != nil || answers != 12*6-1 {
			t.Errorf("%d of 72 calls were answered, want all but one; the error is %v", answers, err)
		}
	})
}

func TestResumeChangesTheDeadline(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir, want := t.TempDir(), []string{"abcd", "ab", "abc", "abcd"}
		amendments := []int{0, 4, 3, 4} // the rounds, both fields of closing, and all_sites if closing comes or goes
		for i, closing := range []string{"", fiveMinutes, "closing: {deadline: 1m, quorum: 3}", ""} {
			w, rounds, err := resumeStudy(t, dir, scriptedStudy(t, strings.Repeat("1379 ", i+1), "", closing))
			if err != nil || !slices.Equal(countedSites(rounds), want[i:i+1]) || len(rounds[0].Amendments) != amendments[i] {
				t.Fatalf("%s: it counts %v, with the error %v", closing, countedSites(rounds), err)
			}
			wantModelOf(t, w, want[:i+1])
		}
		file, _ := os.ReadFile(filepath.Join(dir, DecisionsFile))
		for i, line := range slices.Collect(strings.Lines(string(file))) {
			d, err := ledger.Decode([]byte(line))
			if err != nil || d.N != uint64(i+1) || d.Kind == ledger.Close && strings.Count(line, server) != len(want[d.Step]) {
				t.Errorf("decision %d is %s: %v", i+1, line, err)
			}
		}
	})
}
