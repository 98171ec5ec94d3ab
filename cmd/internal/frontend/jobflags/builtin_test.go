package jobflags

import (
	"os"
	"reflect"
	"strings"
	"testing"

	"tributary/job"
	"tributary/job/jobfile"
)

func mustLoad(t *testing.T, f *Flags) *job.Spec {
	t.Helper()
	s, err := f.Load()
	if err != nil {
		t.Fatalf("%v: %v", f.Set, err)
	}
	return s
}

// enterWithTable changes to a new folder with the table my.csv.
func enterWithTable(t *testing.T, rows int) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("my.csv", []byte("a,b\n"+strings.Repeat("1,x\n", rows)), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestSettingsSelectTheSameJobInAllCommands(t *testing.T) {
	enterWithTable(t, 1)
	for _, c := range []struct {
		data, set string
		kind      job.Kind
	}{
		{"", "strategy=FedAdam", job.KindFederated},
		{"", "decentralized.rule=dsgd", job.KindDecentralized},
		{"my.csv", "strategy=FedYogi", job.KindFederated},
		{"my.csv", "strategy=FedAdam federated.clients=5", job.KindFederated},
		{"my.csv", "decentralized={}", job.KindDecentralized},
	} {
		up := mustLoad(t, &Flags{Data: c.data, Set: strings.Fields(c.set)})
		simulated := mustLoad(t, &Flags{Data: c.data, Set: strings.Fields(c.set), Simulated: true})
		if up.Kind() != c.kind || !reflect.DeepEqual(up, simulated) {
			t.Errorf("%v: a %v job, which differs from the simulated one in %v", c, up.Kind(), up.Changes(simulated))
		}
	}
}

// Users' scripts rely on the jobs that these commands have always had.
func TestCommandsKeepTheirOwnJobs(t *testing.T) {
	enterWithTable(t, 1)
	for _, c := range []struct {
		simulated bool
		own       []byte
		sets      []string
	}{
		{false, DigitsJob, []string{"", "optimizer.rule=dsgd", "optimizer.rule=fedadam", "strategy=FedAdam federated.clients=5", "decentralized.rule=dsgd", "strategy="}},
		{true, federatedJob, []string{"", "strategy=FedAdam", "optimizer.rule=adamw", "data=my.csv", "world=cartpole objective=ppo federated.local.batch=8"}},
	} {
		for _, set := range c.sets {
			got := mustLoad(t, &Flags{Set: strings.Fields(set), Simulated: c.simulated})
			if want := mustLoad(t, &Flags{Set: strings.Fields(set), BuiltIn: c.own}); !reflect.DeepEqual(got, want) {
				t.Errorf("%q has changed: %v", set, want.Changes(got))
			}
		}
	}
}

func TestLabelStaysText(t *testing.T) {
	enterWithTable(t, 1)
	for _, label := range []string{"b", "null", "007", "a: b #c", "@x", `"größe" \n`, "[x]", "a\u00a0😀"} {
		if s := mustLoad(t, &Flags{Data: "my.csv", Label: label}); s.Data.Label != label {
			t.Errorf("--label %q selects %q", label, s.Data.Label)
		}
	}
}

func TestSuggestions(t *testing.T) {
	enterWithTable(t, 1)
	for _, c := range []struct {
		flags     Flags
		set, want string
	}{
		{Flags{}, "optimizer.rule=dsgd seed=2", "up --set seed=2 --set decentralized.rule=dsgd"},
		{Flags{}, "optimizer.rule=dsgd steps=50", "up --set decentralized.rule=dsgd"},
		{Flags{Data: "my.csv", Label: "a b"}, "optimizer.rule=fedyogi", "up --data my.csv --label 'a b' --set strategy=FedYogi"},
		{Flags{Simulated: true}, "optimizer.rule=dsgd", "simulate --set decentralized.rule=dsgd"},
		{Flags{Simulated: true}, "optimizer.rule=adamw federated.rounds=5", "up --set optimizer.rule=adamw"},
		{Flags{Simulated: true}, "data=my.csv", "simulate --data my.csv"},
		{Flags{Simulated: true}, "data=my.csv federated.partition.alpha=1", ""},
		{Flags{Simulated: true}, "optimizer.rule=fedadam", ""},
		{Flags{Simulated: true}, "", ""},
		{Flags{}, "optimizer.rule=dsgd optimizer.hyper.lr=10", ""},
		{Flags{}, "optimizer.rule=dsgd staleness=1", ""},
		{Flags{}, "optimizer.rule=adamw", ""},
	} {
		c.flags.Set = strings.Fields(c.set)
		mustLoad(t, &c.flags)
		got := ""
		if meant := c.flags.Suggest(); meant != nil {
			_, got, _ = strings.Cut(meant.Local(), "run: tributary ")
		}
		if got != c.want {
			t.Errorf("%s: suggests %q, want %q", c.set, got, c.want)
		}
	}
}

func TestDataFileInPlaceOfJobFile(t *testing.T) {
	for _, rows := range []int{1, jobfile.MaxSpecBytes} {
		enterWithTable(t, rows)
		if _, err := (&Flags{File: "my.csv"}).Load(); err == nil || !strings.HasSuffix(err.Error(), "--data my.csv") {
			t.Errorf("%d rows: %v", rows, err)
		}
	}
}
