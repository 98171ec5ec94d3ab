package jobfile

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"tributary/job"
)

// A strategy is a word for several fields; what the file says wins, and a job
// that was written out reads back as it was.
func TestStrategy(t *testing.T) {
	for _, c := range []struct{ file, rule, hyper string }{
		{"federated: {clients: 5}", "sgd", "map[lr:1]"},
		{"{federated: {clients: 5}, strategy: FedYogi}", "fedyogi", "map[lr:0.1]"},
		{"{strategy: FedAdam-flower, federated: {}}", "fedadam", "map[bias_correction:t_plus_1 lr:0.1 v0:0]"},
		{"{federated: {}, strategy: FedYogi, optimizer: {hyper: {lr: 0.5}}}", "fedyogi", "map[lr:0.5]"},
		{"{federated: {}, strategy: FedYogi, optimizer: {rule: lamb}}", "lamb", "map[]"},
		{"{federated: {}, strategy: FedTrimmedAvg, aggregate: {rule: median}}", "sgd", "map[lr:1]"},
		{"{federated: {}, strategy: reptile, optimizer: {schedule: {kind: cosine}}}", "sgd", "map[lr:1]"},
		{"{federated: {}, optimizer: {rule: sgd, hyper: {momentum: 0.9, nesterov: true}}}", "sgd", "map[lr:1 momentum:0.9 nesterov:true]"},
	} {
		s, err := Parse([]byte(c.file))
		if err != nil {
			t.Errorf("%s: %v", c.file, err)
			continue
		}
		if got := fmt.Sprint(s.Optimizer.Hyper); s.Optimizer.Rule != c.rule || got != c.hyper {
			t.Errorf("%s: %s %s, want %s %s", c.file, s.Optimizer.Rule, got, c.rule, c.hyper)
		}
		b, err := Marshal(s)
		if err != nil {
			t.Fatal(err)
		}
		if again, err := Parse(b); err != nil || !reflect.DeepEqual(again, s) {
			t.Errorf("%s\nread back: %+v, %v\nwant %+v", b, again, err, s)
		}
	}
	s, err := Parse([]byte("{federated: {}, strategy: FedProx}"))
	if err != nil || s.Federated.Local.Mu != 0.01 {
		t.Fatalf("FedProx: %+v, %v", s, err)
	}
	plain := fmt.Sprint(s.Aggregate, s.Optimizer.Schedule)
	for _, name := range []string{"SCAFFOLD", "QFedAvg", "fomaml", "Reptile", "FedBuff", "FedAvg"} {
		if err := Set(s, "strategy="+name); err != nil || s.Validate() != nil {
			t.Fatal(err, s.Validate())
		}
		if buffered := s.Federated.Invite == 2 && s.Closing.Late == job.LateCounts && s.Aggregate.Rule == "fedbuff"; buffered != (name == "FedBuff") {
			t.Errorf("%s: invite %v, late %v, aggregate %v", name, s.Federated.Invite, s.Closing.Late, s.Aggregate)
		}
	}
	if l := s.Federated.Local; !reflect.DeepEqual(l, job.Local{Epochs: l.Epochs, Batch: l.Batch, LR: l.LR, Loss: "steps", Schedule: l.Schedule}) || fmt.Sprint(s.Aggregate, s.Optimizer.Schedule) != plain {
		t.Errorf("FedAvg after all others: %+v, %+v, %+v", l, s.Aggregate, s.Optimizer.Schedule)
	}
}

func TestFederatedMistakes(t *testing.T) {
	for file, want := range map[string]string{
		"federated: {fraction_train: 1.5}":                            "federated.fraction_train: got 1.5, want above 0, to 1",
		"{federated: {}, strategy: fedyogy}":                          `strategy: no strategy "fedyogy": did you mean "FedYogi"?`,
		"federated: {fraction_train: 20%}":                            `federated.fraction_train: want a number, got the text "20%": write 0.2`,
		"federated: {fraction_train: '0,25'}":                         `got the text "0,25": write 0.25`,
		"{federated: {}, num_rounds: 5}":                              "num_rounds: no such field: did you mean federated.rounds?",
		"federated: {proximal_mu: 0.1}":                               "federated.proximal_mu: no such field: did you mean federated.local.mu?",
		"federated: {partition: iid}":                                 `federated.partition: want a list of key: value, got "iid": write {kind: iid}`,
		"federated:\n\tclients: 3":                                    "line 2: found character that cannot start any token: indent with spaces",
		"federated:\n  clients:\u00a03\n  rounds: 3":                  "there are no-break spaces",
		"```yaml\nsteps: 3\n```":                                      "leave out the lines with ```",
		"federated: {epochs: 5}":                                      "federated.epochs: no such field: did you mean federated.local.epochs?",
		"{federated: {}, strategy: Krum}":                             `strategy: no strategy "Krum": want aggregate: {rule: krum}`,
		"strategy: FedAvg":                                            "strategy: has no meaning without the section federated",
		"{federated: {rounds: 5}, steps: 5}":                          "steps: leave it out: federated.rounds says it",
		"{federated: {}, staleness: 2}":                               "staleness: rounds are synchronous",
		"{federated: {}, optimizer: {rule: sam}}":                     "optimizer.rule: sam pushes twice per update",
		"federated: {fraction_fit: 0.5, fraction_train: 0.5}":         "federated.fraction_fit: is an older name of fraction_train, which is there too",
		"federated: {invite: 0.5}":                                    "federated.invite: got 0.5, want 1 to 100",
		"federated: {latency: {median: -1s}}":                         "federated.latency.median: got -1s, want 0s or more",
		"federated: {latency: {spread: 0.5}}":                         "federated.latency.spread: got 0.5, but all clients are done at once: want a median above 0s",
		"federated: {latency: {median: 1s, jitter: 4}}":               "federated.latency.jitter: got 4, want 0 to 3",
		"federated: {latency: {dropout: 1}}":                          "federated.latency.dropout: got 1, want 0 or more, below 1",
		"federated: {local: {epochs: 2, stragglers: 1.5}}":            "federated.local.stragglers: got 1.5, want 0 to 1",
		"federated: {local: {stragglers: 0.5}}":                       "federated.local.stragglers: got 0.5, but no client takes fewer than one epoch: want federated.local.epochs of 2 or more",
		"{federated: {}, closing: {quorum: 11}}":                      "closing.quorum: got 11, and there are 10 clients that a round counts",
		"closing: {grace: 2s}":                                        "closing.grace: got 2s, but without closing.quorum",
		"closing: {deadline: 2s}":                                     "closing.quorum: got 0, so that no step closes without all ranks",
		"{federated: {}, closing: {late: maybe}}":                     "closing.late: \"maybe\" is none of drop, count",
		"{federated: {}, closing: {late: count}, strategy: SCAFFOLD}": "closing.late: scaffold needs gradients made for the step that they count in",
		"{staleness: -1, closing: {quorum: 1}}":                       "closing: leave it out: asynchronous",
		"federated: {clients: 3, min_available_clients: 5}":           "federated.min_available_nodes: got 5, and the job has 3 clients: want 2 more",
		"{staleness: 1, data: {name: none}, model: {kind: tensors, tensors: [{name: x, shape: [3]}]}, optimizer: {rule: scaffold}}": "staleness: got 1, but scaffold hands out a slot",
		"optimizer: {rule: scaffold}":                                                             "optimizer.rule: scaffold takes what clients of federated rounds push: want a section federated",
		"{federated: {local: {mu: 0.1}}, strategy: SCAFFOLD}":                                     "federated.local.mu: got 0.1, but scaffold says itself",
		"{federated: {}, strategy: SCAFFOLD, on_loss: shrink}":                                    "on_loss: shrink continues without lost clients",
		"{federated: {local: {mu: 0.1, momentum: 0.5}}, strategy: FedNova}":                       "aggregate.hyper.prox: fednova: no mass is known for local steps with both momentum and prox",
		"{federated: {local: {schedule: {kind: linear}}}, strategy: QFedAvg}":                     "federated.local.schedule: qffl weighs by the clients' learning rate",
		"{federated: {}, strategy: SCAFFOLD, optimizer: {groups: [{match: [\"*\"], rule: sgd}]}}": "optimizer.groups: optimizers do not go together: scaffold says what the clients",
		"{federated: {}, strategy: FedAdagrad, optimizer: {hyper: {bias_correction: t}}}":         `fedadagrad has no "bias_correction"`,
	} {
		if _, err := Parse([]byte(file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v\nwant %s", file, err, want)
		}
	}
	s, err := Parse([]byte("federated: {clients: 100000, fraction_train: 0.2}"))
	if err != nil {
		t.Fatal(err)
	}
	if err := s.OnCluster(); err == nil || !strings.Contains(err.Error(), "asks 20000 clients in each round, a cluster takes up to 4096") {
		t.Errorf("on a cluster: %v", err)
	}
}

// Older names are those of the fields of today, in files and assignments.
func TestOlderNames(t *testing.T) {
	s, err := Parse([]byte("federated: {num_rounds: 7, fraction_fit: 0.25, min_fit_clients: 3, min_evaluate_clients: 4, min_available_clients: 5}"))
	if err == nil {
		err = Set(s, "federated.fraction_fit=0.5")
	}
	if err != nil {
		t.Fatal(err)
	}
	if f := s.Federated; f.Rounds != 7 || f.FractionTrain != 0.5 || f.MinTrainNodes != 3 || f.MinEvaluateNodes != 4 || f.MinAvailableNodes != 5 {
		t.Errorf("%+v", f)
	}
}

// Every field has somebody who set it last.
func TestOrigins(t *testing.T) {
	file := []byte("{federated: {clients: 20, num_rounds: 5}, strategy: FedAdam, optimizer: {hyper: {lr: 0.3}}}")
	for _, c := range []struct {
		sets []string
		want map[string]string
	}{
		{[]string{"strategy=FedBuff", "closing.max_lag=3"}, map[string]string{"closing.late": "count strategy FedBuff", "federated.invite": "2 strategy FedBuff", "closing.max_lag": "3 --set", "closing.quorum": "0 default"}},
		{nil, map[string]string{"federated.invite": "1 default", "federated.clients": "20 job.yaml", "federated.rounds": "5 job.yaml", "optimizer.rule": "fedadam strategy FedAdam", "optimizer.hyper.lr": "0.3 job.yaml",
			"optimizer.hyper.tau": "0.001 default of fedadam", "federated.holdout": "0 default", "strategy": "FedAdam job.yaml"}},
		{[]string{"strategy=QFedAvg", "federated.fraction_fit=0.5", "federated.local={lr: 0.2}"}, map[string]string{"optimizer.rule": "sgd strategy QFedAvg", "optimizer.hyper.lr": "0.3 job.yaml",
			"aggregate.rule": "qffl strategy QFedAvg", "aggregate.hyper.lr": "0.2 federated.local", "federated.fraction_train": "0.5 --set", "federated.local.lr": "0.2 --set"}},
	} {
		all, err := Origins("job.yaml", file, c.sets)
		if err != nil {
			t.Fatal(err)
		}
		got := map[string]string{}
		for _, o := range all {
			got[o.Path] = o.Value + " " + o.By
		}
		for path, want := range c.want {
			if got[path] != want {
				t.Errorf("%v: %s is %q, want %q", c.sets, path, got[path], want)
			}
		}
	}
}
