package launch

import (
	"log/slog"
	"os"
	"strings"
	"testing"

	"tributary/cmd/internal/frontend/cli"
)

// A folder gets keys with --host, and keeps them whatever the flags of later runs are.
func TestAccessOfFolder(t *testing.T) {
	type run struct {
		host  string
		token cli.Secret
		want  string // in the flags for other machines, or in the error
	}
	const here = "127.0.0.1"
	for name, runs := range map[string][]run{
		"keys":       {{here, "", "workers.creds"}, {"", "", "workers.creds"}, {here, "secret", "leave out --token"}},
		"token":      {{here, "secret", "--token TOKEN"}, {here, "secret", "--token TOKEN"}},
		"later host": {{"", "", "--nats nats://"}, {here, "", "workers.creds"}},
	} {
		dir := t.TempDir()
		for i, r := range runs {
			c := &Cmd{Dir: dir, Host: r.host, Broker: cli.Broker{Cluster: cli.Cluster{Token: r.token}}}
			l := &launcher{cmd: c, cluster: &runCluster{}, out: &console{stdout: os.Stdout, stderr: os.Stderr}, log: slog.New(slog.DiscardHandler)}
			_, err := l.startBroker(here, here, here)
			got := l.cluster.workerFlags
			if err != nil {
				got = err.Error()
			} else if err := l.cluster.join(t.Context(), l.cluster.access, l.log); err != nil {
				t.Errorf("%s, run %d: the scripts cannot connect: %v", name, i, err)
			}
			if err := l.cluster.close(); err != nil || !strings.Contains(got, r.want) {
				t.Errorf("%s, run %d: got %q, %v; want %q", name, i, got, err, r.want)
			}
		}
	}
}
