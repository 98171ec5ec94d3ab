package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/internal/core/watch"
	"tributary/internal/test/tier"
)

// A worker on another machine cannot connect to a server that listens on loopback, and says so. After the remedy the
// server still announces its loopback address, and the worker finds it on the broker's host.
func TestUnreachableServerIsNamed(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	if !ownNetwork(t) {
		return
	}
	here := os.Getpid()
	ip(t, here, "link set lo up", "link add near type veth peer name far", "addr add 192.0.2.1/24 dev near", "link set near up")
	start(t, "broker", "ps", "broker", "--host", "0.0.0.0", "--plaintext", "--user", "u", "--password", "p", "--dir", t.TempDir()).says("broker at ", patience)
	spec := moving(t, "servers=1", "workers=1")
	r := &rig{t: t, dir: t.TempDir(), url: "nats://u:p@127.0.0.1:4222", spec: spec, procs: map[string]*proc{}}
	server := r.server("ps-1", "--direct-at", "127.0.0.1:4300")
	r.submit()
	script := "#!/bin/sh\nexec unshare -n sh -c 'ip link set lo up; echo apart; exec \"$@\"' - \"$@\"\n"
	closed(t, os.WriteFile(filepath.Join(binDir, t.Name()), []byte(script), 0o755))
	worker := start(t, "w1", t.Name(), filepath.Join(binDir, "worker"), "run", "--nats", "nats://u:p@192.0.2.1:4222", "--job", spec.Name)
	worker.says("apart", patience)
	ip(t, here, fmt.Sprint("link set far netns ", worker.pid()))
	ip(t, worker.pid(), "addr add 192.0.2.2/24 dev far", "link set far up")

	const warning = "cannot connect to the server at 127.0.0.1:4300 (connection refused)"
	warns := func(s *watch.Status) bool { _, warns := s.UnreachableVerdict(); return warns }
	worker.says(warning, patience)
	r.until("the status has the warning", warns)
	if out := r.command("status", spec.Name).succeeds(); !strings.Contains(out, warning) {
		t.Errorf("status does not name the server:\n%s", out)
	}
	server.kill()
	r.server("ps-1", "--direct-at", "0.0.0.0:4300")
	r.until("the job trains without a warning", func(s *watch.Status) bool {
		return s.Timeline > 1 && s.State == watch.Running && s.Made > 100 && !warns(s)
	})
	if n := strings.Count(worker.output(), warning); n != 1 {
		t.Errorf("the worker has warned %d times", n)
	}
	r.asUndisturbed()
}
