package follow

import (
	"path/filepath"
	"strings"
	"testing"

	"tributary/cmd/internal/frontend/cli"
	"tributary/comm/keys"
	"tributary/job"
	"tributary/watch"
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
	for kind, want := range map[watch.Kind]string{watch.ForStart: "NAME.creds", watch.ForWorker: "NAME.creds", watch.ForServer: "operator.creds"} {
		if got := c.WaitCommand(&watch.Wait{Kind: kind, Command: "command"}, job.NewRecord(job.Default(), nil)); !strings.Contains(got, want) {
			t.Errorf("the command for a wait of kind %s is %q, want %s", kind, got, want)
		}
	}
	if got := c.Addressed("tributary resume study"); !strings.Contains(got, "operator.creds") {
		t.Errorf("the hint for the administrator is %q", got)
	}
}
