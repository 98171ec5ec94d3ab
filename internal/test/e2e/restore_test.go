package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/internal/test/tier"
)

// ps runs a command on the rig's cluster, which must exit with code and say text.
func (r *rig) ps(code int, text string, args ...string) {
	r.t.Helper()
	p := start(r.t, args[0], "ps", append(args, "--nats", r.url)...)
	if got, _ := p.exits(patience); got != code || !strings.Contains(p.output(), text) {
		r.t.Fatalf("ps %v: exit code %d, want %d and %q:\n%s", args, got, code, text, p.output())
	}
	r.t.Logf("ps %v:\n%s", args, p.output())
}

// orphaned waits until all servers have said for the nth time what to do about a lost store.
func (r *rig) orphaned(n int) {
	r.t.Helper()
	for name, p := range r.procs {
		await(r.t, patience, say(name+" names ps restore"), func() bool {
			return !strings.HasPrefix(name, "ps-") || strings.Count(p.output(), "continue them with: tributary restore") >= n
		})
	}
}

func (r *rig) loseStore() {
	r.broker.kill()
	r.broker.exits(patience)
	closed(r.t, os.RemoveAll(filepath.Join(r.dir, "broker")))
	r.startBroker()
}

// TestLostStore: servers and workers outlive the broker's store, and `ps restore` continues
// their job. A stopped one stays stopped, and a deleted one leaves nothing to restore.
func TestLostStore(t *testing.T) {
	t.Parallel()
	r := newRig(t, endless(t))
	name := r.spec.Name
	r.workers()
	r.checkpoints()
	r.ps(1, "stop it first", "delete", name, "--yes")
	r.loseStore()
	r.orphaned(1)
	r.ps(1, "ps restore "+name, "status", name)
	r.ps(0, name+"; continue with: ps restore", "jobs")
	r.ps(1, "ps restore "+name, "submit", write(t, r.spec))
	r.ps(1, `no job "other"`, "restore", "other")
	r.ps(1, "nothing was changed", "restore")
	r.ps(0, "continues", "restore", "--yes")
	r.ps(1, "is not lost", "restore", name)
	r.checkpoints()
	r.asUndisturbed()

	r.loseStore()
	r.orphaned(2)
	r.ps(0, "stays stopped", "restore", name, "--yes")
	r.ps(0, "", "model", name, "--no-eval", "-o", filepath.Join(t.TempDir(), "model"))
	r.ps(1, "nothing was changed", "delete", name)
	r.ps(0, "is deleted", "delete", name, "--yes")
	if left, _ := filepath.Glob(filepath.Join(r.dir, "*", name)); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
	r.ps(0, "nothing to restore", "restore")
	r.ps(0, "submitted", "submit", write(t, r.spec))
}

// TestLostStoreAndRestart: when all processes end with the store, the same job is still not submitted over its checkpoints.
func TestLostStoreAndRestart(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	r := newRig(t, endless(t))
	r.workers()
	r.checkpoints()
	var servers []string
	for name, p := range r.procs {
		p.kill()
		p.exits(patience)
		if strings.HasPrefix(name, "ps-") {
			servers = append(servers, name)
		}
	}
	r.loseStore()
	for _, name := range servers {
		r.server(name)
	}
	r.orphaned(1)
	r.ps(1, "ps restore "+r.spec.Name, "submit", write(t, r.spec))
	r.ps(0, "continues", "restore", "--yes")
	r.workers()
	r.checkpoints()
	r.asUndisturbed()
}

// TestOneBrokerBecomesThree, and then all three stores are removed, together with one server and
// all but the checkpoints and their marks on the others.
func TestOneBrokerBecomesThree(t *testing.T) {
	tier.Long(t)
	r := newRig(t, endless(t))
	r.workers()
	r.checkpoints()
	r.broker.kill()
	r.broker.exits(patience)
	c := newTrio(t, r.port, false)
	r.orphaned(1)
	r.ps(0, "continues", "restore", "--yes")
	leader(t, r.nats, "tributary")
	r.checkpoints()

	c.kill(0, 1, 2)
	r.procs["ps-2"].kill()
	delete(r.procs, "ps-2")
	texts, _ := filepath.Glob(filepath.Join(r.dir, "*", r.spec.Name, "*.json*"))
	for _, name := range append(texts, c.dir) {
		closed(t, os.RemoveAll(name))
	}
	c.start(0, 1, 2)
	r.orphaned(2)
	r.ps(0, "continues", "restore", "--yes")
	r.checkpoints()
	r.asUndisturbed()
}
