package worker

import (
	"slices"
	"strings"
	"testing"

	"tributary/internal/client"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
	"tributary/optim"
)

// Models that put out features learn the classes through the objective's head.
func TestEncodersLearn(t *testing.T) {
	for _, sets := range [][]string{{"sy_con", "objective.hyper.queue=32"}, {"sy_con", "objective.hyper.form=simclr"}, {"latency_nas", "objective.hyper.width=64"}} {
		task, err := NewTask(objectiveJob(t, sets[0], sets[1], "ranks=1", "workers=1", "steps=100", "optimizer.hyper.lr=0.02"))
		if err != nil {
			t.Fatal(err)
		}
		if _, accuracy, err := task.Evaluate(plain(t, task.Spec)); err != nil || accuracy < 0.75 {
			t.Errorf("%v: accuracy %v, %v", sets, accuracy, err)
		}
	}
}

// The keys in a rank's queue are the shadow's, the newest first; the other queue is the past's.
func TestQueues(t *testing.T) {
	const batch = 4 * 24 // numbers
	sets := []string{"objective.hyper.queue=8", "batch=4", "steps=1"}
	s := objectiveJob(t, "sy_con", append(sets, "objective.past="+learned(t, objectiveJob(t, "sy_con", sets...)))...)
	queues := func(params, shadow, updates uint64) (keys, olds []float32) {
		_, p, c := supervisedOf(t, s)
		for u := range updates {
			c.contribution(&client.Work{Step: u, Update: u + 1, Params: draw(params, p.Layout.P), Shadow: draw(shadow, p.Layout.P), Roles: []optim.Role{optim.Grad}}, 0)
		}
		return c.states[0][:2*batch], c.states[0][2*batch:]
	}
	keys, olds := queues(1, 2, 1)
	if k, o := queues(3, 2, 2); !slices.Equal(k[batch:], keys[:batch]) || !slices.Equal(o[batch:], olds[:batch]) {
		t.Error("with other parameters, and one step later, the first batch is not second in the queues")
	}
	if k, o := queues(1, 3, 1); slices.Equal(k, keys) || !slices.Equal(o, olds) || o[0] == 0 {
		t.Error("another shadow must change the keys, and not what the past put out")
	}
}

// Each mistake gets its line, from the checks of the job and its data or in its explanation.
func TestMistakesAroundObjectives(t *testing.T) {
	said := func(s *job.Spec) string {
		if err := s.Validate(); err != nil {
			return err.Error()
		}
		rec, err := NewRecord(s)
		if err != nil {
			return err.Error()
		}
		p, err := plan.Compile(rec)
		if err != nil {
			return err.Error()
		}
		return strings.Join(strings.Fields(p.Explain()), " ")
	}
	for sets, want := range map[string]string{
		"objective=ldr; objective.hyper.lamda=1":              `did you mean "lambda"?`,
		"objective.hyper.lambda=1":                            "objective.rule: is missing beside",
		"objective=cross_entropy":                             "the loss of a job without an objective",
		"objective=aldr":                                      "each rank keeps a state",
		"objective={rule: aqc, hyper: {curvature: diagonal}}": "what the next task needs",
		"objective=ldr; objective.ranks=[0]":                  "ranks [0] use it, the others cross-entropy",
		"objective=ldr; data.name=none; model={kind: tensors, tensors: [{name: a, shape: [1]}]}": "its workers bring their own loss",
		"objective=ensloss; optimizer.rule=sania_adam_sqr":                                       "a value that is no loss",
		"objective=ensloss; optimizer.rule=oasis":                                                "(adamw, lamb, sgd)",
		"objective=ensloss; optimizer.rule=sophia_g":                                             "(adamw, lamb, sgd)",
		"optimizer.rule=schedule_free_sgd; optimizer.shadow.rate=0.1":                            "leave out the shadow, or choose another optimizer",
		"optimizer.shadow={reference: true, every: 5}":                                           "rate: got 0",
		"optimizer.shadow={rate: 1, extrapolate: 1}":                                             "extrapolate: got 1, want 0 to below 1",
		"objective=sy_con; federated.clients=4":                                                  "want its form without one",
		"objective=sy_con; staleness=-1":                                                         "a reference that moves",
		"optimizer.shadow.reference=true; staleness=-1":                                          "as their reference, once",
		"objective=sy_con; objective.past=missing":                                               "objective.past: ",
		"objective=latency_nas; model.adapters={rank: 2, from: x}":                               "need scores of classes",
		"optimizer.groups=[{match: ['*.bias'], clip: {norm: -1}}]":                               "optimizer.groups[0].clip",
		"optimizer.rule=coto":                                                                    "coto finds no adapters",
		"data.name=synthetic; data.partition.kind=natural; ranks=200":                            "data.partition: 200 parts were asked for, and the data are of 30 owners",
		"data.keep=20; data.partition.kind=iid; ranks=30":                                        "data.partition: 20 examples are too few for 30",
	} {
		s := job.Default()
		for set := range strings.SplitSeq(sets, "; ") {
			if err := jobfile.Set(s, set); err != nil {
				t.Fatal(err)
			}
		}
		if got := said(s); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", sets, got, want)
		}
	}
}
