package jobfile

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"tributary/job"
)

// combined returns the job of a file with assignments, and what is wrong with it.
func combined(t rapid.TB, file string, assignments ...string) (*job.Spec, error) {
	t.Helper()
	s, err := Parse([]byte(file))
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	c, err := Combine(s, []byte(file), assignments)
	if err != nil {
		return nil, err
	}
	return c.Spec, c.Explain(c.Spec.Validate())
}

// Every order of the same assignments gives one job, and that job has every value of the assignments and every value of the file that they leave.
func TestAnyOrderGivesOneJob(t *testing.T) {
	files := []string{"", "{model: {kind: mlp, hidden: [8]}, optimizer: {rule: adamw, hyper: {eps: 0.5}, schedule: {kind: cosine, min: 0.0001}}}",
		"{federated: {clients: 9}, strategy: FedAdam, optimizer: {hyper: {tau: 0.5}}}",
		"{objective: {rule: ldr, hyper: {threshold: 1}}, encoding: {push: topk, keep: 0.2}}"}
	fields := [][]string{ // alternatives for one field each
		{"optimizer.rule=sgd", "optimizer.rule=lion", "optimizer={rule: adam}", "optimizer.rule=sam"},
		{"optimizer.hyper.lr=0.5", "optimizer.hyper={lr: 0.25}"}, {"optimizer.hyper.momentum=0.8"}, {"optimizer.hyper.base_hyper.lr=0.3"},
		{"optimizer.schedule.kind=constant", "optimizer.schedule.kind=wsd"}, {"optimizer.schedule.decay=7"}, {"optimizer.clip=2", "optimizer.clip.norm=3"},
		{"optimizer.groups=[{match: [w], hyper: {lr: 2}}]"}, {"model.kind=softmax", "model.kind=cnn"}, {"model.channels=[4]"},
		{"objective=ldr", "objective.rule=comp_sum", "objective=saddle", "objective=colide", "objective=ppo"}, {"objective.hyper.tau=3"},
		{"estimate=directions", "estimate.rule=ranking"}, {"estimate.hyper.mu=0.1"}, {"aggregate.rule=krum", "aggregate.rule=rda"}, {"aggregate.hyper.f=1"},
		{"strategy=FedYogi", "strategy=FedProx", "strategy=QFedAvg", "strategy=FedBuff"}, {"federated.local.mu=0.7"}, {"federated.num_rounds=4"},
		{"closing.late=drop"},
		{"decentralized.rule=dsgd_annealed"}, {"decentralized.local.lr=0.9"}, {"diloco.every=5"}, {"learners.count=70"},
		{"world=cartpole", "world.name=pendulum"}, {"world.games=3"}, {"data=x.csv", "data.path=y.svm"}, {"data.name=mnist", "data.name=libsvm"},
		{"data.label=y"},
		{"encoding=topk", "encoding.push=f32"}, {"encoding.keep=0.3"}, {"encoding.pull=bf16"}, {"steps=50"}, {"ranks=5"}, {"eval.every=3"},
		{"search.trials=3"},
	}
	rapid.Check(t, func(t *rapid.T) {
		file := rapid.SampledFrom(files).Draw(t, "file")
		var assignments []string
		for _, i := range rapid.SliceOfNDistinct(rapid.IntRange(0, len(fields)-1), 2, 14, rapid.ID).Draw(t, "fields") {
			assignments = append(assignments, rapid.SampledFrom(fields[i]).Draw(t, "assignment"))
		}
		want, wantErr := combined(t, file, assignments...)
		if want == nil {
			t.Fatal(wantErr)
		}
		backward := slices.Clone(assignments)
		slices.Reverse(backward)
		for _, order := range [][]string{backward, rapid.Permutation(assignments).Draw(t, "order")} {
			if got, err := combined(t, file, order...); !reflect.DeepEqual(got, want) || fmt.Sprint(err) != fmt.Sprint(wantErr) {
				t.Fatalf("%q gives\n%+v, %v\nand %q gives\n%+v, %v", assignments, want, wantErr, order, got, err)
			}
		}
		given := map[string]setting{}
		root, _ := parseNode([]byte(file))
		for _, a := range append([]string{""}, assignments...) {
			if a != "" {
				_, root, _ = parseAssignment(a)
			}
			(&decoder{}).normalize(root)
			for _, x := range flatten(root, nil, a) {
				if old := given[x.path()]; !isImplied(x.value) || old.assignment == "" {
					given[x.path()] = x
				}
			}
		}
		for path, x := range given {
			if !x.holdsIn(want) {
				t.Fatalf("%s was dropped from %+v", path, want)
			}
		}
	})
}

// A file with assignments gives the job of the file that has them written into it.
func TestCombine(t *testing.T) {
	printed, err := combined(t, "{federated: {clients: 9}, strategy: FedAvg}")
	if err != nil {
		t.Fatal(err)
	}
	whole, err := Marshal(printed)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ file, assignments, want string }{
		{"", "optimizer.hyper.lr=0.5 optimizer.rule=sgd", "optimizer: {rule: sgd, hyper: {lr: 0.5}}"},
		{"optimizer: {hyper: {lr: 0.5}}", "optimizer.rule=sgd", "optimizer: {rule: sgd, hyper: {lr: 0.5}}"},
		{"optimizer: {hyper: {lr: 0.5, eps: 1}}", "optimizer.rule=sgd optimizer.hyper.eps=null", "optimizer: {rule: sgd, hyper: {lr: 0.5}}"},
		{"", "steps=5 steps=7", "steps: 7"},
		{"", "encoding.keep=0.1 encoding=topk", "encoding: {push: topk, keep: 0.1}"},
		{"encoding: {push: topk, keep: 0.1}", "encoding=f32", ""},
		{"", "federated.local.mu=0.7 strategy=FedProx", "{federated: {local: {mu: 0.7}}, strategy: FedProx}"},
		{"{federated: {}, strategy: FedAdam}", "strategy=FedAvg", "{federated: {}, strategy: FedAvg}"},
		{string(whole), "strategy=FedYogi", "{federated: {clients: 9}, strategy: FedYogi}"},
		{string(whole), "strategy=FedProx", "{federated: {clients: 9}, strategy: FedProx}"},
		{"learners: {}", "aggregate.rule=rda", "{learners: {}, aggregate: {rule: rda}}"},
		{"data: mnist", "data=x.svm.gz", "data: {name: libsvm, path: x.svm.gz}"},
		{"data: sales.csv", "", "data: {name: csv, path: sales.csv}"},
		{"data: {path: sales.csv}", "", "data: {name: csv, path: sales.csv}"},
		{"optimizer: {clip: 1.0}", "", "optimizer: {clip: {norm: 1}}"},
		{"optimizer.hyper.lr: 0.5\noptimizer: {rule: sgd, hyper.momentum: 0.9}", "", "optimizer: {rule: sgd, hyper: {lr: 0.5, momentum: 0.9}}"},
	} {
		got, err := combined(t, c.file, strings.Fields(c.assignments)...)
		if want, _ := combined(t, c.want); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%.60q with %s: %v\n got %+v\nwant %+v", c.file, c.assignments, err, got, want)
		}
	}
}

// A given value that no longer applies is refused by name. For one of the file, the message has an assignment that removes it.
func TestGivenValueIsRefusedByName(t *testing.T) {
	for _, c := range []struct{ file, assignments, want string }{
		{"", "optimizer.hyper.eps=1 optimizer.rule=sgd", `optimizer.hyper.eps: sgd has no "eps"`},
		{"", "model.hidden=[9] model.kind=softmax", "model.hidden: has no meaning for kind softmax"},
		{"steps: 9\noptimizer: {hyper: {eps: 1}}", "optimizer.rule=sgd", `line 2: optimizer.hyper.eps: sgd has no "eps"`},
		{"model: {kind: mlp, hidden: [8]}", "model.kind=softmax", "line 1: model.hidden: has no meaning for kind softmax"},
		{"data: {path: x.csv}", "data.name=digits", "line 1: data.path: has no meaning for digits"},
		{"optimizer: {schedule: {kind: wsd, decay: 9}}", "optimizer.schedule.kind=cosine", "line 1: optimizer.schedule.decay: has no meaning"},
		{"objective: {rule: comp_sum, hyper: {tau: 3}}", "objective=ldr", "line 1: objective.hyper.tau: "},
		{"steps: 9", "federated.clients=4", "line 1: steps: "},
	} {
		assignments := strings.Fields(c.assignments)
		_, err := combined(t, c.file, assignments...)
		if !strings.HasPrefix(fmt.Sprint(err), c.want) {
			t.Errorf("%q with %s: %v, want %s", c.file, c.assignments, err, c.want)
		} else if c.file != "" {
			_, hint, _ := strings.Cut(err.Error(), "add --set ")
			if _, after := combined(t, c.file, append(assignments, hint)...); after != nil {
				t.Errorf("%v\nand after following it: %v", err, after)
			}
		}
	}
}

func FuzzCombine(f *testing.F) {
	f.Add("optimizer.hyper.lr: 1\ndata: x.csv", "optimizer.rule=sgd", "optimizer.hyper.lr=null")
	f.Add("search: {over: [{field: optimizer.rule, values: [sgd, lion]}], steps: 9}", "optimizer.clip=1", "objective=ldr")
	f.Fuzz(func(t *testing.T, file, a, b string) {
		s, err := Parse([]byte(file))
		if err != nil {
			return
		}
		if c, err := Combine(s, []byte(file), []string{a, b}); err == nil && c.Explain(c.Spec.Validate()) == nil {
			_ = c.PrepareSearch() // which must not panic
		}
		if again, _ := Parse([]byte(file)); !reflect.DeepEqual(s, again) {
			t.Fatalf("Combine changed its base: %+v", s)
		}
	})
}
