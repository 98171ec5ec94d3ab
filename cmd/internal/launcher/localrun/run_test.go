package localrun

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/local/rundir"
	"tributary/comm/broker"
	"tributary/internal/base/loopback"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestFind(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, dir := range []string{
		"runs/train/cluster/ps-1/named", "runs/train/cluster/ps-1/twice", "runs/a[1]/cluster/ps-2/odd",
		"runs/a[1]/cluster/ps-2/twice", "runs/a[1]/cluster/ps-2/train", "runs/simulated", "outside/cluster/ps-1",
	} {
		noError(t, os.MkdirAll(dir, 0o700))
	}
	for job, want := range map[string]string{
		"train": "runs/train", "named": "runs/train", "odd": "runs/a[1]",
		"twice": "", "simulated": "", "missing": "", "../outside": "",
	} {
		got := ""
		if r := Find(job); r != nil {
			got = filepath.ToSlash(r.Dir)
		}
		if got != want {
			t.Errorf("job %s is found in %q, want %q", job, got, want)
		}
	}
}

func TestRunIsActiveWhileItOrAServerIsLocked(t *testing.T) {
	r := &Run{Dir: t.TempDir()}
	server := filepath.Join(r.Dir, "cluster", "ps-1")
	noError(t, os.MkdirAll(server, 0o700))
	for _, dir := range []string{r.Dir, server} {
		if r.Active() {
			t.Error("the run is active without a lock")
		}
		unlock, err := rundir.Lock(dir)
		noError(t, err)
		ctx, cancel := r.WhileActive(t.Context())
		if !r.Active() || ctx.Err() != nil {
			t.Errorf("the run is not active while %s is locked", dir)
		}
		noError(t, unlock())
		<-ctx.Done()
		cancel()
	}
}

func TestAccess(t *testing.T) {
	r := &Run{Dir: t.TempDir()}
	if err := r.Access(&cli.Broker{}); err == nil || !strings.Contains(err.Error(), "has not recorded its address") {
		t.Errorf("without an address: %v", err)
	}
	for _, c := range []struct {
		address          string
		creds, wantCreds string
		token, wantToken cli.Secret
	}{
		{address: "nats://a:1", token: "given", wantToken: "given"},
		{address: "tls://a:1", wantCreds: filepath.Join(r.Dir, "keys", "operator.creds")},
		{address: "tls://a:1", creds: "given.creds", wantCreds: "given.creds"},
	} {
		noError(t, os.WriteFile(filepath.Join(r.Dir, rundir.BrokersFile), []byte(c.address+"\n"), 0o600))
		var flags cli.Broker
		flags.Creds = c.creds
		flags.Token = c.token
		noError(t, r.Access(&flags))
		if flags.NATS != c.address || flags.Creds != c.wantCreds || flags.Token != c.wantToken {
			t.Errorf("%+v: got %+v", c, flags)
		}
	}

	at := netip.MustParseAddrPort("127.0.0.1:1")
	record, err := loopback.Create(broker.Records(rundir.StoreOfRun(r.Dir)), at)
	noError(t, err)
	defer record.Close()
	noError(t, record.Set("stored"))
	noError(t, os.WriteFile(filepath.Join(r.Dir, rundir.BrokersFile), []byte("nats://"+at.String()), 0o600))
	var flags cli.Broker
	flags.Token = "of another cluster"
	noError(t, r.Access(&flags))
	if token, err := loopback.Token(at, flags.Records); token != "stored" || flags.Token != "" {
		t.Errorf("with the run's own token: got %q, %v and %+v", token, err, flags)
	}
}
