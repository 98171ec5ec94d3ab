package letters_test

import (
	"fmt"
	"math"
	"os"
	"regexp"
	"strings"
	"testing"

	"tributary/internal/test/tier"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/measure"
	"tributary/objective"
	"tributary/worker"
)

// jobOf is the job of `tributary up` with these assignments.
func jobOf(assignments string) (*job.Spec, error) {
	all := strings.Fields(assignments)
	s, err := jobfile.ForWorld(all)
	if s == nil {
		s = job.Default()
	}
	for _, a := range all {
		if err == nil {
			err = jobfile.Set(s, a)
		}
	}
	if err != nil {
		return nil, err
	}
	return s, s.Validate()
}

func trained(t *testing.T, assignments string) []measure.Value {
	t.Helper()
	s, err := jobOf(assignments)
	if err != nil {
		t.Fatal(err)
	}
	task, err := worker.NewTask(s)
	if err != nil {
		t.Fatal(err)
	}
	params, err := task.RunLocal(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	all, err := task.Measure(params)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// DPO's optimum is reference·exp(sharpness·reward/beta). With two tokens a policy that sees only
// the token before can be that one, and its regret, beta/sharpness times its divergence from it, is 0.
func TestDPOReachesItsOptimum(t *testing.T) {
	tier.Long(t)
	regret := func(more string) float64 {
		x, _ := measure.Find(trained(t, "world=letters world.steps=2 world.hyper.beta=0.25 world.games=512 batch=512 ranks=1 optimizer.schedule.kind=cosine "+more), "regret")
		return x
	}
	first, last, other := regret("steps=1"), regret("steps=1500 objective.hyper.beta=1"), regret("steps=1500 objective.hyper.beta=0.5")
	t.Logf("regret %.5f at first, %.5f at last, %.5f with another beta", first, last, other)
	if last < 0 || last > first/30 || other < 10*last {
		t.Error("want a thirtieth of the first regret, and only with the beta that belongs to it")
	}
}

// paperCommands returns the method and the arguments of each different command of preference optimisation in the manual.
func paperCommands(t *testing.T) (rows [][]string) {
	row := regexp.MustCompile("(?m)^\\| \\[?`?([^|`]+).*\\| `tributary up (--set world=(?:letters|points) [^`]+)` \\|")
	seen := map[string]bool{}
	for _, name := range []string{"preference-papers.md", "papers.md"} {
		page, err := os.ReadFile("../../../docs/research/" + name)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range row.FindAllStringSubmatch(string(page), -1) {
			if !seen[m[2]] {
				rows = append(rows, m[1:])
			}
			seen[m[2]] = true
		}
	}
	return rows
}

// The pages of papers have a command for each of the 48, and for every loss. Each runs; with
// TRIBUTARY_LONG=1 to its end, where its first measure has improved.
func TestPapers(t *testing.T) {
	rows := paperCommands(t)
	if len(rows) < 48 {
		t.Errorf("%d commands, want at least 48", len(rows))
	}
	all := ""
	for _, row := range rows {
		sets := strings.ReplaceAll(strings.ReplaceAll(row[1], "--set", ""), "'", "")
		all += sets + " "
		t.Run(row[0], func(t *testing.T) {
			first := trained(t, sets+" steps=1")
			for _, v := range first {
				if math.IsNaN(v.Value) || math.IsInf(v.Value, 0) {
					t.Errorf("%s is %v", v.Name, v.Value)
				}
			}
			if !tier.IsLong() {
				return
			}
			last := trained(t, sets)
			t.Logf("%s: from %v to %s", row[0], first[0], measure.List(last))
			if !last[0].Beats(last[0].Value, first[0].Value) {
				t.Error("nothing was learned")
			}
		})
	}
	for _, name := range objective.Names() {
		d, _ := objective.Lookup(name)
		if d.Policy != nil && (d.Policy.World == "letters" || d.Policy.World == "points") && !strings.Contains(all, "objective="+name+" ") {
			t.Errorf("no command for %s", name)
		}
	}
}

// The settings that these losses bring get them past the empty answer, whose reward is 0. All but the first need TRIBUTARY_LONG=1.
func TestDefaultsLearn(t *testing.T) {
	jobs := []string{"simpo ranks=1 steps=400"}
	if tier.IsLong() {
		jobs = append(jobs, strings.Fields("simpo orpo asft ra_dpo wpo mpo dmpo full_step_dpo srpo vas ipl")...)
	}
	for _, sets := range jobs {
		reward, _ := measure.Find(trained(t, "world=letters objective="+sets), "reward")
		if t.Logf("%s: %.2f", sets, reward); reward < 2 {
			t.Errorf("%s ends with a reward of %.2f, want at least 2", sets, reward)
		}
	}
}

func TestMistakes(t *testing.T) {
	for sets, want := range map[string]string{
		"objective=dpo":                "chosen, rejected, ref, token, which digits lacks: try world.name=letters",
		"world=cartpole objective=dpo": "try world.name=letters",
		"world=points objective=simpo": "try world.name=letters",
		"world=points world.steps=1":   "2 to 1000 levels",

		"world=letters objective=ppo":                                   "try world.name=cartpole",
		"world=letters objective=seppo":                                 "try world.name=points",
		"world=letters objective=shiq world.hyper.oracle=pairs":         "world.hyper.oracle=values",
		"world=letters world.hyper.oracle=verifer":                      "verifier",
		"world=letters objective=grpo world.hyper.group=1":              "at least 2",
		"world=letters objective=grpo objective.hyper.clip=0":           "to 1",
		"world=letters objective=grpo objective.hyper.clip=1.5":         "to 1",
		"world=letters objective=inpo staleness=-1":                     "staleness",
		"world=letters batch=60":                                        "64 pairs of a rollout: the nearest that does is 64",
		"world=letters world.steps=65":                                  "at most 64 tokens",
		"world=letters world.hyper.candidates=4":                        "at least 8",
		"world=letters objective=grpo world.hyper.candidates=64":        "leave out world.hyper.candidates",
		"world=letters world.hyper.segments=tree world.hyper.group=6":   "2, 4, 8",
		"world=letters objective=grpo world.hyper.reward_model=wco":     "world.hyper.oracle=pairs",
		"world=letters objective=gcpo world.hyper.hint=true":            "leave out world.hyper.hint",
		"world=letters world.hyper.solved=[0.9,0.1]":                    "smaller first",
		"world=letters objective=modpo objective.hyper.w=[0.2,0.3,0.5]": "2 weights",
		"world=letters world.hyper.solved=[0.9,1]":                      "leaves no prompt",
	} {
		s, err := jobOf(sets)
		var task *worker.Task
		if err == nil {
			task, err = worker.NewTask(s)
		}
		if err == nil {
			_, err = task.RunLocal(t.Context(), nil)
		}
		if t.Log(err); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", sets, err, want)
		}
	}
}
