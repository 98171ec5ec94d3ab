package jobflags

import (
	"fmt"
	"math"
	"os"
	"reflect"
	"strings"
	"testing"

	"tributary/job"
)

// enterWithRows changes to a new folder with the table my.csv, four fifths of whose rows are for training.
func enterWithRows(t *testing.T, rows int) {
	t.Chdir(t.TempDir())
	var b strings.Builder
	b.WriteString("x,y\n")
	for i := range rows {
		fmt.Fprintf(&b, "%.3f,%c\n", math.Sin(float64(i)), 'a'+i%2)
	}
	if err := os.WriteFile("my.csv", []byte(b.String()), 0o600); err != nil {
		t.Fatal(err)
	}
}

// describe returns the length, the batch, the rate and the interval of evaluations of a job.
func describe(s *job.Spec) string {
	if clients, _, l := s.Population(); clients > 0 {
		return fmt.Sprint(s.StepCount(), l.Batch, l.LR, l.Polyak, s.Eval.Every)
	}
	return fmt.Sprint(s.Steps, s.Batch, s.Optimizer.Hyper["lr"], s.Eval.Every)
}

func TestDefaultsFollowTheTable(t *testing.T) {
	for rows, cases := range map[int]map[string]string{
		600: {"": "600 32 0.01 50", "strategy=FedAdam": "30 10 0.05 false 1", "decentralized.rule=dsgd": "300 16 10 false 10"},
		10_000: {
			"":                                     "1500 128 0.02 150",
			"strategy=FedYogi":                     "60 32 0.3 true 6",
			"decentralized.rule=dsgd":              "1400 64 200 true 140",
			"decentralized.rule=dsgd data.label=x": "1400 64 50 true 140",

			// The user's settings win, also if they repeat a value of the small job.
			"steps=600 optimizer.hyper.lr=0.01":                        "600 128 0.01 50",
			"batch=32 eval.every=0":                                    "1500 32 0.02 0",
			"steps=1000000":                                            "1000000 128 0.02 150",
			"strategy=FedAdam federated.local.lr=0.05":                 "60 32 0.05 true 6",
			"decentralized.rule=dsgd decentralized.local.polyak=false": "1400 64 10 false 140",

			// Other methods keep their rates.
			"strategy=SCAFFOLD":                             "60 10 0.05 false 6",
			"strategy=FedAdam federated.local.momentum=0.9": "60 10 0.05 false 6",
			"decentralized.rule=atc":                        "1400 16 0.1 false 140",
			"objective=active_passive":                      "600 32 0.01 50",
		},
		130_000: {"": "3000 128 0.02 300", "strategy=FedAdam": "30 32 0.3 true 3"},
	} {
		enterWithRows(t, rows)
		for set, want := range cases {
			s := mustLoad(t, &Flags{Data: "my.csv", Set: strings.Fields(set)})
			if err := s.Validate(); err != nil || describe(s) != want {
				t.Errorf("%d rows, %q: got %s and %v, want %s", rows, set, describe(s), err, want)
			}
			if s.Kind().HasRounds() {
				if simulated := mustLoad(t, &Flags{Data: "my.csv", Set: strings.Fields(set), Simulated: true}); !reflect.DeepEqual(s, simulated) {
					t.Errorf("%d rows, %q: the simulated job differs in %v", rows, set, s.Changes(simulated))
				}
			}
		}
	}
}

func TestJobFilesAndStoredJobsKeepTheirSize(t *testing.T) {
	enterWithRows(t, 4000)
	if err := os.WriteFile("job.yaml", DigitsJob, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, set := range []string{"seed=2", "federated={} strategy=FedAdam", "decentralized.rule=dsgd"} {
		small := mustLoad(t, &Flags{Data: "my.csv", Set: strings.Fields(set), BuiltIn: DigitsJob})
		f := &Flags{Data: "my.csv", Set: strings.Fields(set)}
		if s := mustLoad(t, f); s.StepCount() <= small.StepCount() {
			t.Errorf("%q: a new job has %d steps", set, s.StepCount())
		}
		if got := f.FormerSpec(&job.Record{Defaults: job.FixedDefaults}); !reflect.DeepEqual(got, small) {
			t.Errorf("%q: a job of 0.10.0 is compared with %+v, want %+v", set, got, small)
		}
		if f.FormerSpec(nil) != nil || f.FormerSpec(&job.Record{Defaults: job.SizedDefaults}) != nil {
			t.Errorf("%q: a job of this release is compared with the small one", set)
		}
	}
	if s := mustLoad(t, &Flags{File: "job.yaml", Data: "my.csv"}); describe(s) != "600 32 0.01 50" {
		t.Errorf("a job file becomes %s", describe(s))
	}
}
