package jobfile

import (
	"strings"
	"testing"
	"time"

	"tributary/job"
)

const (
	builtInClients = "data: {name: local, schema: schema.json}\n"
	customClients  = "data: local\nmodel: {kind: tensors, tensors: [{name: w, shape: [2]}]}\n"
)

func TestRegisteredClientsHaveDefaults(t *testing.T) {
	s, err := Parse([]byte(customClients + "federated: {clients: 3, config: {a.b: 1, mode: fast}, local: {lr: 0.5, mu: 0.1}}"))
	if err != nil {
		t.Fatal(err)
	}
	if s.OnBad != "null" || s.Federated.MaxDelta != 0 || s.Federated.MinAvailableNodes != 2 || s.Timeouts.Worker != job.Duration(time.Minute) {
		t.Errorf("on_bad is %q and timeouts.worker %v", s.OnBad, s.Timeouts.Worker)
	}
	a, _ := s.ClientConfig(0, 2)
	b, _ := s.ClientConfig(1, 2)
	c, _ := s.ClientConfig(0, 3)
	if a["a.b"] != 1.0 || a["mode"] != "fast" || a["lr"] != 0.5 || a["proximal_mu"] != 0.1 || a["server_round"] != uint64(2) ||
		a["seed"] == b["seed"] || a["seed"] == c["seed"] {
		t.Errorf("the configurations are %v, %v and %v", a, b, c)
	}
	for _, spec := range []*job.Spec{s, job.Default()} {
		record, err := job.NewRecord(spec, nil).Encode()
		if err != nil {
			t.Errorf("%v: %s", err, record)
		}
		if read, err := job.DecodeRecord(record); err != nil || !read.Same(job.NewRecord(spec, nil)) {
			t.Errorf("the record does not read back as the same job: %v", err)
		}
	}
}

func TestMistakesInJobsWithRegisteredClients(t *testing.T) {
	for file, want := range map[string]string{
		builtInClients: "add the section federated",
		builtInClients + "federated: {config: {a: 1}}":                                       "federated.config: is passed to your own code",
		builtInClients + "federated: {}\non_loss: wait":                                      "on_loss: has no meaning",
		"data: local\nfederated: {}":                                                         "tributary data sample.csv -o schema.json",
		"data: {name: digits, schema: s.json}":                                               "data.schema: has no meaning for digits",
		customClients + "federated: {config: {lr: 1}}":                                       "follows from federated.local.lr",
		customClients + "federated: {}\nstrategy: SCAFFOLD\noptimizer: {hyper: {option: 1}}": "optimizer.hyper.option: option 1 changes the local steps",
		customClients + "federated: {}\nstrategy: MimeLite":                                  "strategy: MimeLite changes the local steps",
		customClients + "federated: {}\nstrategy: FOMAML":                                    "strategy: FOMAML changes the local steps",
		customClients + "federated: {local: {epochs: 5}}":                                    "federated.local.epochs: only built-in models follow it",
		"data: {name: local, schema: s.json, keep: 5}\nfederated: {}":                        "leave them out for data.name: local",
		builtInClients + "federated: {}\neval: {every: 1, curvature: true}":                  "eval.curvature",
	} {
		if _, err := Parse([]byte(file)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s\ngot %v, want one line with %q", file, err, want)
		}
	}
}

// Sites correct the steps of the user's own loop. No strategy of that kind hides its updates.
func TestOwnLoopsAtRealSites(t *testing.T) {
	for _, field := range []string{"strategy: SCAFFOLD", "strategy: FedDyn", "strategy: FedNova", "aggregate: {rule: fednova}"} {
		file := customClients + "federated: {local: {loss: start}}\n" + field
		s, err := Parse([]byte(file))
		if err != nil {
			t.Fatal(err)
		}
		if err := s.OnCluster(); err != nil {
			t.Errorf("%s: got %v", field, err)
		}
		if _, err := Parse([]byte(file + "\nprivacy: {epsilon: 2, delta: 1e-4, clip: 1}")); err == nil || !strings.Contains(err.Error(), "privacy") {
			t.Errorf("%s with privacy: got %v", field, err)
		}
	}
}

func TestPrivateJobWaitsForAllSites(t *testing.T) {
	const privacy = "\nprivacy: {epsilon: 2, delta: 1e-4, clip: 1}"
	for file, want := range map[string]int{"federated: {clients: 200}": 0, "federated: {clients: 200, min_available_nodes: 2}": 2} {
		if s, err := Parse([]byte(customClients + file + privacy)); err != nil || s.Federated.MinAvailableNodes != want {
			t.Errorf("%s: %+v, %v", file, s, err)
		}
	}
}

func TestStoredStudyKeepsItsDefaults(t *testing.T) {
	fresh, err := Parse([]byte(builtInClients + "federated: {clients: 3, holdout: 0.2}"))
	if err != nil || fresh.Checkpoint.Every != 1 || !fresh.HoldsOutByValues() {
		t.Fatalf("a new job is %+v: %v", fresh, err)
	}
	old := *fresh
	old.Checkpoint.Every, old.Federated.HoldoutBy = 10, ""
	file, _ := Marshal(&old)
	saved, err := ParseSaved(file)
	if err == nil {
		err = Apply(saved, "federated.holdout=0.2", "data.name=local")
	}
	if err != nil || saved.Checkpoint.Every != 10 || saved.HoldsOutByValues() {
		t.Fatalf("a stored job is %+v: %v", saved, err)
	}
	stored := job.NewRecord(saved, nil)
	if stored.Defaults = job.FixedDefaults; !job.NewRecord(fresh, nil).WithFormerDefaults(stored).Same(stored) {
		t.Error("the job file differs from the job that an earlier release stored for it")
	}
}

func TestOnlyAClusterLimitsRegisteredClients(t *testing.T) {
	s, err := Parse([]byte(builtInClients + "federated: {clients: 4097, fraction_train: 0.01}"))
	if err != nil {
		t.Fatal(err)
	}
	if err := s.OnCluster(); err == nil || !strings.Contains(err.Error(), "up to 4096 clients can register") {
		t.Errorf("on a cluster: %v", err)
	}
}

func TestOwnNodes(t *testing.T) {
	const model = "model: {kind: tensors, tensors: [{name: w, shape: [2]}]}\ndata: none\n"
	s, err := Parse([]byte(model + "decentralized: {local: {lr: 1}}"))
	if err != nil || s.OnCluster() != nil {
		t.Errorf("own nodes must run on a cluster: %v", err)
	}
	for field, value := range map[string]string{"surrogate": "2", "adapt_steps": "2", "second_order": "true", "batch": "3", "mu": "1"} {
		_, err := Parse([]byte(model + "decentralized: {local: {" + field + ": " + value + "}}"))
		if err == nil || !strings.Contains(err.Error(), "decentralized.local."+field+": nodes that run your own code") {
			t.Errorf("%s: %v", field, err)
		}
	}
}
