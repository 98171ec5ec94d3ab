package follow

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/local/rundir"
	"tributary/comm/keys"
	"tributary/internal/core/watch"
	"tributary/job"
)

func TestSitesAreNotToldToUseTheAdministratorsFile(t *testing.T) {
	folder, err := keys.Create(filepath.Join(t.TempDir(), "keys"), keys.Options{Addresses: []string{"127.0.0.1:4222"}})
	if err != nil {
		t.Fatal(err)
	}
	defer folder.Close()
	c := &ClusterFlags{Broker: cli.Broker{Creds: folder.Path("operator")}}
	s := job.Default()
	s.Name, s.Data.Name, s.Federated.Clients = "study", job.LocalData, 3
	if got := c.WorkersHint(job.NewRecord(s, nil)); !strings.HasSuffix(got, "--job study --data FILE --creds NAME.creds") {
		t.Errorf("the hint for sites is %q", got)
	}
	for command, want := range map[string]string{"tributary worker run --job j": "NAME.creds", "tributary serve": "operator.creds"} {
		if got := c.Complete(watch.Verdict{Command: command}, &watch.Status{Job: "j"}, nil).Command; !strings.HasSuffix(got, want) {
			t.Errorf("the command is %q, want %s", got, want)
		}
	}
	if got := c.Addressed("tributary resume study"); !strings.Contains(got, "operator.creds") {
		t.Errorf("the hint for the administrator is %q", got)
	}
}

func TestCommandsFitTheClusterAndTheRun(t *testing.T) {
	t.Setenv("TRIBUTARY_TOKEN", "")
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, rundir.JobFile), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	unlock, err := rundir.Lock(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer unlock()
	c := &ClusterFlags{Broker: cli.Broker{NATS: "nats://one:1", Cluster: cli.Cluster{Token: "secret"}}}
	const at = " --nats nats://one:1 --token @FILE"
	forServer := &watch.Wait{Seconds: 9, Hint: watch.ReplaceHint("j", 0)}
	for want, s := range map[string]watch.Status{
		"with: tributary resume j" + at:                                                        {State: watch.Halted},
		"with: tributary up --resume " + dir:                                                   {State: watch.Halted, Dir: dir},
		"stop the job and run: tributary up --resume " + dir + " --from STEP":                  {BadLoss: &watch.BadLoss{}, Dir: dir},
		"good: tributary resume j --set timeouts.replace=10s" + at:                             {WaitingFor: forServer},
		"stop the run and enter: tributary up --resume " + dir + " --set timeouts.replace=10s": {WaitingFor: forServer, Dir: dir},
		"tributary worker run --job j" + at:                                                    {Vanished: &watch.Wait{Command: "tributary worker run --job j"}, Dir: dir},
	} {
		s.Job = "j"
		if v := c.Complete(s.Verdict(), &s, nil); !strings.HasSuffix(v.Hint+" "+v.Command, want) {
			t.Errorf("the advice is %q %q, want %q", v.Hint, v.Command, want)
		}
	}
}
