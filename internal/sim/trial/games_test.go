package trial

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/internal/builtin/dataset"
	"tributary/internal/test/tier"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
	"tributary/measure"
	"tributary/worker"
)

// compiled returns the default job with the given assignments, which semicolons separate.
func compiled(sets string) (*worker.Task, error) {
	s := job.Default()
	for set := range strings.SplitSeq(sets, "; ") {
		if err := jobfile.Set(s, set); err != nil {
			return nil, err
		}
	}
	if err := s.Validate(); err != nil {
		return nil, err
	}
	task, err := worker.NewTask(s)
	if err != nil {
		return nil, err
	}
	rec, err := task.Record()
	if err == nil {
		_, err = plan.Compile(rec)
	}
	return task, err
}

func taskWith(t testing.TB, sets string) *worker.Task {
	t.Helper()
	task, err := compiled(sets)
	if err != nil {
		t.Fatal(err)
	}
	return task
}

// ending trains a job and returns its parameters with their measures.
func ending(t testing.TB, task *worker.Task) (params []float32, last []measure.Value) {
	t.Helper()
	params, err := Run(t.Context(), task, func(m Measured) error { last = m.Measures; return nil })
	if err != nil {
		t.Fatal(err)
	}
	return params, last
}

// workerCounts returns the numbers of workers of the clusters with which a local result is compared.
func workerCounts() []int {
	if tier.IsLong() {
		return []int{1, 2, 5}
	}
	return []int{2}
}

const smallNet = "model={kind: mlp, hidden: [5]}; chunk=100; "

// Games, graphs and gradient estimators give the same model without a cluster and with 1, 2 and 5 workers. One worker
// leaves, and the shards split the tensors.
func TestSameModel(t *testing.T) {
	for _, sets := range []string{
		"objective=nash", "objective=nash; optimizer.rule=adam; optimizer.project=simplex 0.001",
		"objective=saddle; optimizer.project=simplex", "objective=saddle; optimizer.rule=cgo; optimizer.hyper.optimistic=true",
		"objective=saddle; optimizer.rule=optimistic; optimizer.hyper={mode: convex, entropic: true}",
		"objective=saddle; optimizer.rule=optimistic; optimizer.hyper.mode=exp_concave; optimizer.groups=[{match: ['*.y'], project: ball 0.2}]",
		"objective=saddle; optimizer.rule=runge_kutta; optimizer.hyper.order=4; optimizer.groups=[{match: ['*.y'], project: ball, hyper: {lr: 0.3}}]",
		smallNet + "objective=dann; optimizer.rule=runge_kutta; optimizer.hyper.order=4", smallNet + "objective=dann; optimizer.rule=cgo",
		smallNet + "objective=dann; optimizer.rule=extragradient; optimizer.project=box -0.1 0.1",
		smallNet + "objective=cdan; optimizer.rule=sam; optimizer.hyper.only=['fc*']; optimizer.groups=[{match: ['fc1*'], hyper: {base: adam}}]",
		"objective=cosmo", "objective=colide",
		"objective=cosmo; estimate=coordinates", smallNet + "estimate=directions", smallNet + "estimate=directions; encoding=seeds", smallNet + "estimate=ranking", smallNet + "estimate=consensus",
	} {
		t.Run(sets, func(t *testing.T) {
			t.Parallel()
			sets = "chunk=7; " + sets + "; steps=8; ranks=5; batch=4; shards=3; eval.every=0; checkpoint.every=0"
			want, _ := ending(t, taskWith(t, sets))
			for _, n := range workerCounts() {
				if !slices.Equal(want, onCluster(t, taskWith(t, fmt.Sprintf("%s; workers=%d; servers=%d", sets, n, min(n, 3))), n-1)) {
					t.Errorf("%d workers give other parameters", n)
				}
			}
		})
	}
}

// The players move simultaneously, so on x·y descent-ascent lengthens the field by exactly √(1 + lr²) in each step.
// With alternating moves they would circle.
func TestPlayersMoveAtOnce(t *testing.T) {
	residual := func(steps int) float64 {
		_, m := ending(t, taskWith(t, fmt.Sprint("objective={rule: saddle, hyper: {rows: 1}}; optimizer.rule=sgd; optimizer.hyper.lr=0.5; steps=", steps)))
		return m[0].Value
	}
	if got, want := residual(11)/residual(1), math.Pow(1.25, 5); math.Abs(got-want) > 1e-4 {
		t.Errorf("10 steps lengthen the field %v times, want %v", got, want)
	}
}

func TestGamesSettle(t *testing.T) {
	const biased = "[0,-1,2, 1,0,-1, -2,1,0" // rock, paper, scissors with the equilibrium ¼, ½, ¼
	for sets, most := range map[string]float64{
		"objective=saddle; steps=100": 10. / 100, "objective=saddle; steps=2000": 10. / 2000, // The error of aog falls as 1/t.
		"objective=saddle; optimizer.rule=cgo; optimizer.hyper={lr: 0.4, alpha: 4}; steps=1000":                                        2e-3,
		"objective={rule: saddle, hyper: {rows: 3, matrix: " + biased + "]}}; optimizer.rule=extragradient; optimizer.project=simplex": 1e-3,
		"objective={rule: nash, hyper: {actions: [3,3], temperature: 0, payoffs: " + biased + ", 0,1,-2, -1,0,1, 2,-1,0]}}; steps=300": 1e-4,
	} {
		if _, m := ending(t, taskWith(t, sets+"; ranks=1; eval.every=0")); !(m[0].Value < most) {
			t.Errorf("%s: %s, want below %v", sets, measure.List(m), most)
		}
	}
}

// Both objectives find the effects in a file without labels, whatever its common unit and its means.
func TestGraphsAreFound(t *testing.T) {
	d, text := taskWith(t, "objective=cosmo").Train, []byte("a,b,c,d,e,f,g,h\n")
	for i, x := range d.X {
		text = fmt.Appendf(text, "%v%c", 100*x+float32(1000*(i%8)), ",,,,,,,\n"[i%8])
	}
	path := filepath.Join(t.TempDir(), "metrics.csv")
	if err := os.WriteFile(path, text, 0o644); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"cosmo", "colide"} {
		task := taskWith(t, "data.name=csv; data.path="+path+"; eval.every=0; objective="+name)
		params, _ := ending(t, task)
		got, err := task.Graph(params)
		found := 0
		for _, want := range dataset.Causes {
			if slices.ContainsFunc(got, func(e dataset.Effect) bool {
				return e.From == want.From && e.To == want.To && math.Abs(e.By-want.By) < 0.2
			}) {
				found++
			}
		}
		if err != nil || found != len(dataset.Causes) || len(got) != found || strings.Join(task.Schema.FeatureNames(), "") != "abcdefgh" {
			t.Errorf("%s: %v of %v (%v), want %v", name, got, task.Schema.FeatureNames(), err, dataset.Causes)
		}
	}
}

func TestGraphOfWords(t *testing.T) {
	path := filepath.Join(t.TempDir(), "metrics.csv")
	if err := os.WriteFile(path, []byte("host,load,cpu\n"+strings.Repeat("a,1,2\nb,3,5\n", 10)), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := compiled("data.name=csv; data.path=" + path + "; objective=cosmo"); !strings.Contains(fmt.Sprint(err), "column host has words") {
		t.Errorf("got %v, want the column refused", err)
	}
}

func TestMarginsDecide(t *testing.T) {
	if _, m := ending(t, taskWith(t, "objective=optimality_margin; optimizer.hyper.lr=0.3; eval.every=0")); m[0].Value < 0.8 {
		t.Error(measure.List(m))
	}
}

func TestRefusedGames(t *testing.T) {
	for sets, want := range map[string]string{
		"objective=saddle; staleness=2":                      "move from the same version: want 0",
		"optimizer.rule=optimistic; staleness=-1":            "move from the same version: want 0",
		"objective=saddle; closing={quorum: 1, late: count}": "want drop",
		"optimizer.rule=cgo":                                 "needs a player that maximises",
		"objective=dann":                                     "has no parameters there: want mlp or cnn",
		"objective={rule: nash, hyper: {actions: [3, 0]}}":   "player 2 has 0",
		"objective={rule: nash, hyper: {payoffs: [1]}}":      "want 192",
		"objective={rule: saddle, hyper: {matrix: [1]}}":     "do not fill 10 rows",
		"objective={rule: saddle, hyper: {matrix: [1, 2], rows: 1}}; optimizer.project=simplex": "objective.x has rows of one element",
		"objective=nash; optimizer.rule=sgd":                                                    "want project: simplex",
		"objective=nash; optimizer.project=ball":                                                "leave out project",
		"objective=saddle; optimizer.groups=[{match: [z], project: ball}]":                      "there are objective.x, objective.y",
		"objective=saddle; estimate=directions":                                                 "leave out the estimate",
		"optimizer={rule: optimistic, hyper: {mode: exp_concave}, project: box}":                "want a ball",
		"optimizer.project=simplx":                                                              `did you mean "simplex"`,
		"optimizer.rule=sam; optimizer.hyper.only=[head]":                                       "matches no tensor",
		"model.kind=none":                             "such as nash or cosmo",
		"objective=cosmo; data.name=none":             "want a csv file",
		smallNet + "objective=cdan; data.name=digits": "data.name=domains",
	} {
		if _, err := compiled(sets); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: got %v, want one line with %q", sets, err, want)
		}
	}
}
