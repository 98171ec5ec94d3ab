package lab

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"image/gif"
	"io"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/watch"
	"tributary/internal/sim/federated"
	"tributary/internal/test/tier"
	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
	"tributary/tape"
	"tributary/worker"
)

// policyTask returns the task of tributary up with these assignments.
func policyTask(sets string) (*worker.Task, error) {
	s, err := (&jobflags.Flags{Set: strings.Fields(sets)}).Load()
	if err != nil {
		return nil, err
	}
	return worker.NewTask(s)
}

// trainPolicy trains that task without a cluster.
func trainPolicy(sets string) (task *worker.Task, w []float32, err error) {
	switch task, err = policyTask(sets); {
	case err != nil:
	case task.Spec.IsFederated():
		_, w, err = federated.Run(context.Background(), task, federated.Options{}, func(*watch.Round) error { return nil })
	default:
		w, err = task.RunLocal(context.Background(), nil)
	}
	return task, w, err
}

func policyOf(t *testing.T, sets string) (*worker.Task, []float32) {
	t.Helper()
	task, w, err := trainPolicy(sets)
	if err != nil {
		t.Fatalf("%s: %v", sets, err)
	}
	return task, w
}

func returnOf(t *testing.T, sets string) float64 {
	t.Helper()
	task, w := policyOf(t, sets)
	all, err := task.Measure(w)
	if err != nil || math.IsNaN(all[0].Value) {
		t.Fatal(sets, all, err)
	}
	return all[0].Value
}

func savePolicy(t *testing.T, path, sets string) []float32 {
	t.Helper()
	task, w := policyOf(t, sets)
	rec, err := task.Record()
	if err != nil {
		t.Fatal(err)
	}
	l, err := layout.New(rec.Tensors, 0)
	if err := errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o755), rundir.SaveModel(path, l, w, rec)); err != nil {
		t.Fatal(err)
	}
	return w
}

func farthest(a, b []float32) (d float64) {
	for i := range a {
		d = max(d, math.Abs(float64(a[i]-b[i])))
	}
	return d
}

// With one epoch, A2C and PPO are the same. With more, PPO compares with the policy that sampled the rollout.
func TestA2CIsPPO(t *testing.T) {
	const both = "world=cartpole world.steps=5 batch=40 steps=200 objective.hyper.lambda=1 objective.hyper.normalize=none optimizer.hyper.betas=[0,0.99] optimizer.hyper.lr=0.0007 optimizer.clip.norm=0.5 world.epochs="
	apart := func(epochs string) float64 {
		_, a := policyOf(t, "objective=a2c "+both+epochs)
		_, p := policyOf(t, "objective=ppo "+both+epochs)
		return farthest(a, p)
	}
	if one, ten := apart("1"), apart("10"); one != 0 || ten < 0.01 {
		t.Errorf("parameters differ by %v after single epochs, want 0, and by %v after ten", one, ten)
	}
}

func TestPoliciesLearn(t *testing.T) {
	tier.Long(t)
	for sets, want := range map[string]float64{
		"world=cartpole steps=400 world.epochs=5":                                                                                                                            100,
		"world=cartpole steps=400 world.epochs=5 objective.hyper.normalize=all":                                                                                              100,
		"world=cartpole steps=400 world.epochs=5 objective.hyper.surrogate=penalty objective.hyper.target_kl=0.02":                                                           100,
		"world=cartpole objective=trpo federated.clients=1 federated.rounds=8 world.steps=128":                                                                               100,
		"world=cartpole federated.clients=2 federated.rounds=5 federated.local.epochs=10 federated.local.lr=0.2":                                                             100,
		"world=tables objective=robust_bellman steps=1500":                                                                                                                   2,
		"world=corridor world.hyper.length=16 world.steps=16 world.hyper.group=4 objective=ppo_token objective.hyper.advantage=group objective.hyper.kl_coef=0.01 steps=100": 0.9,
		"world=tours world.hyper.cities=5 world.steps=4 objective.hyper.baseline=rollout steps=60":                                                                           -2.35,
	} {
		if got := returnOf(t, sets); got < want {
			t.Errorf("%s: return %v, want %v or more", sets, got, want)
		}
	}
}

// A target network that is copied after every third update holds the parameters of that update.
func TestTargetIsOnTime(t *testing.T) {
	probed = nil
	policyOf(t, "world=tables objective=probe ranks=1 steps=7 optimizer.rule=sgd optimizer.hyper.lr=1")
	if want := []float64{0, 0, 0, 3, 3, 3, 6}; !slices.Equal(probed, want) {
		t.Errorf("targets %v, want %v", probed, want)
	}
}

// probed records the target network's values of a tensor that counts updates.
var probed []float64

func init() {
	objective.Register(objective.Def{Name: "probe", Hidden: true, Shadow: func(optim.Values) optim.ShadowSpec { return optim.ShadowSpec{Rate: 1, Every: 3} },
		Policy: &objective.Policy{Target: true, Own: func(optim.Values, objective.Shape) []layout.Tensor {
			return []layout.Tensor{{Name: "count", Shape: []int{1}, Len: 1}}
		}},
		Loss: func(b *objective.Batch) tape.Value {
			probed = append(probed, b.Get("target.count").Float())
			return b.Get("count").Neg()
		}})
}

// The pages have a command for every objective of reinforcement learning, and each command runs.
func TestPolicyPapers(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/research/rl-papers.md")
	if err != nil {
		t.Fatal(err)
	}
	table, err := os.ReadFile("../../../../docs/research/papers.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range regexp.MustCompile(`\| reinforcement learning \|.*\| (.tributary up [^|]+) \|`).FindAllStringSubmatch(string(table), -1) {
		if command := row[1]; !strings.Contains(command, "world.stored") && !strings.Contains(string(page), command) {
			page = append(page, command...)
		}
	}
	t.Chdir(t.TempDir())
	savePolicy(t, "swing/model.safetensors", "world=pendulum steps=1")
	if err := (&PlayCmd{Models: []string{"swing"}, Episodes: 2, Out: "rollouts.csv"}).play(io.Discard); err != nil {
		t.Fatal(err)
	}
	for _, row := range regexp.MustCompile("`tributary up (--set [^`]+)`").FindAllStringSubmatch(string(page), -1) {
		sets := strings.ReplaceAll(row[1], "--set", "")
		if task, err := policyTask(sets); err != nil {
			t.Errorf("%s: %v", sets, err)
		} else {
			returnOf(t, sets+" staleness=0 "+task.Spec.StepsField()+"=2")
		}
	}
	for _, name := range objective.Names() {
		if d, _ := objective.Lookup(name); slices.Contains(d.Columns, "observations") && !regexp.MustCompile("objective="+name+"[ `]").Match(page) {
			t.Errorf("no command for %s", name)
		}
	}
}

func TestPolicyMistakes(t *testing.T) {
	t.Chdir(t.TempDir())
	savePolicy(t, "pole", "world=cartpole steps=1")
	if err := os.WriteFile("other.csv", []byte("a,b\n1,2\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for sets, want := range map[string]string{
		"objective=ppo":                                                            "rewards, old_logp, which digits lacks: try world.name=cartpole",
		"world=cartpole data.name=digits":                                          "leave out data to train a policy, or world",
		"world=cartpol":                                                            `"cartpole"`,
		"world=cartpole objective=ldr":                                             "want an objective of policies",
		"world=cartpole world.hyper.agent=2":                                       `"agents"`,
		"world=chain model.init=pole":                                              "4 inputs and 2 outputs (cartpole with ppo), and chain with ppo needs 2 and 5",
		"world=cartpole world.steps=4096 memory_budget=2MiB":                       "8 games × 4096 steps × about 84 bytes are 2752696 bytes, and memory_budget has room for 2097152",
		"world=cartpole batch=100":                                                 "1024 moves of a rollout: the nearest that does is 128",
		"world=cartpole staleness=-1":                                              "want epochs: 1, or a staleness of 0",
		"world=pendulum objective=aro_ddpg world.epochs=1 staleness=-1":            "a reference that moves",
		"world=tours world.hyper.group=1":                                          "group of 2 or more",
		"world=tours world.hyper.cities=20":                                        "want world.steps=19",
		"world=chain world.hyper.scale=1e39":                                       "rank 0: game ",
		"world=cartpole objective=trpo world.hyper.scale=1e39 federated.clients=1": "rank 0: game 0, move 0",
		"world=cartpole objective.hyper.clip=0":                                    "1e-06",
		"world=cartpole objective.hyper.clip=1.5":                                  "1e-06",
		"world=cartpole objective=aro_ddpg":                                        "needs continuous actions",
		"world=pendulum objective=ailboost":                                        "want world.stored",
		"world=pendulum world.stored=pole":                                         "leave out world.stored",
		"world=pendulum objective=cloning world.stored=other.csv":                  "no column action",
		"world=cartpole objective=a2c objective.hyper.normalize=all":               "two or more batches",
	} {
		if _, _, err := trainPolicy(sets); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: got %v, want one line with %q", sets, err, want)
		}
	}
}

// A trained policy can be trained further with its critic, or under another objective without it.
func TestPolicyIsContinued(t *testing.T) {
	t.Chdir(t.TempDir())
	before := savePolicy(t, "pole", "world=cartpole steps=5")
	for rule, n := range map[string]int{"ppo": len(before), "dae": 1282} {
		if _, w := policyOf(t, "world=cartpole model.init=pole steps=1 optimizer.hyper.lr=1e-9 objective="+rule); farthest(before[:n], w) > 1e-6 {
			t.Errorf("%s does not begin with the file", rule)
		}
	}
}

func TestPlay(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, sets := range map[string]string{"pole": "world=cartpole", "chain": "world=chain", "letters": "world=letters", "digits": ""} {
		savePolicy(t, name, sets+" steps=1")
	}
	savePolicy(t, "continued", "world=letters steps=1 model.init=letters")
	if err := os.Rename("letters", "moved"); err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct{ model, out, set, want string }{
		{"continued", "", "", "--set model.init=FILE"}, {"continued", "", "model.init=moved", "reward began at"}, {".", "", "", "folder of a run"},
		{"pole", "pole.gif", "", "mean of 3"}, {"moved", "", "", "in letters\n"}, {"pole", "", "world.hyper.agents=2", "terminated"},
		{"pole", "", "world.name=pendulum", "trained in cartpole and cannot play pendulum"}, {"pole", "", "steps=3", "world.hyper only"}, {"pole", "x.png", "", "want a .gif"},
		{"chain", "x.gif", "", "no picture"}, {"moved", "x.csv", "", "no transitions"}, {"digits", "", "", "is no policy"},
	} {
		var out strings.Builder
		err := (&PlayCmd{Models: []string{x.model}, Episodes: 3, Out: x.out, Set: strings.Fields(x.set)}).play(&out)
		if got := fmt.Sprint(&out, err); !strings.Contains(got, x.want) {
			t.Errorf("%v: got %s", x, got)
		}
	}
	file, _ := os.ReadFile("pole.gif")
	if film, err := gif.DecodeAll(bytes.NewReader(file)); err != nil || bytes.Equal(film.Image[0].Pix, film.Image[5].Pix) {
		t.Errorf("nothing moves: %v", err)
	}
}
