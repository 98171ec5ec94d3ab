package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"tributary/comm/wire"
	"tributary/internal/core/watch"
	"tributary/internal/test/tier"
	"tributary/job/jobfile"
)

// TestClientsEqualTheSimulation: twelve processes with the files of --split end with the digest of ps simulate. Three are
// killed and replaced, and one has a network that no connection can enter.
func TestClientsEqualTheSimulation(t *testing.T) {
	tier.Long(t)
	if !ownNetwork(t) {
		return
	}
	ip(t, os.Getpid(), "link set lo up")
	table := filepath.Join(t.TempDir(), "all.csv")
	rows := []string{"age,ward,dose,outcome"}
	for i := range 900 {
		age, dose := 20+i*37%71, i*53%101
		rows = append(rows, fmt.Sprintf("%d,%s,%d.5,%s", age, []string{"icu", "day care", "surgery"}[i%3], dose, []string{"well", "ill", "critical"}[(age+dose)/65]))
	}
	closed(t, os.WriteFile(table, []byte(strings.Join(rows, "\n")), 0o644))
	for _, strategy := range []string{"FedAvg", "FedYogi", "SCAFFOLD"} {
		t.Run(strategy, func(t *testing.T) { rehearse(t, table, strategy) })
	}
}

func rehearse(t *testing.T, table, strategy string) {
	const fields = "name: clinics\nstrategy: %s\nmodel: {kind: mlp, hidden: [32]}\nchunk: 50\nservers: 2\ndata: %s\n" +
		"federated: {clients: 12, rounds: 8, min_available_nodes: 12, fraction_evaluate: 1, holdout: 0.2, partition: {kind: dirichlet, min_size: 10}}\n"
	parts, simulation := t.TempDir(), writeText(t, fmt.Sprintf(fields, strategy, table))
	start(t, "data", "ps", "data", table, "--split", simulation, "-o", parts).succeeds()
	want := digestOf(t, start(t, "simulate", "ps", "simulate", simulation).succeeds())
	spec, err := jobfile.Parse(fmt.Appendf(nil, fields, strategy, "{name: local, schema: "+filepath.Join(parts, "schema.json")+"}"))
	closed(t, err)
	r := newRig(t, spec)
	site := func(n int, url string, more ...string) *proc {
		name := fmt.Sprint("clinic-", n)
		r.procs[name] = start(t, name, "worker", append([]string{"run", "--job", spec.Name, "--name", name, "--client", strconv.Itoa(n),
			"--data", filepath.Join(parts, fmt.Sprintf("client-%d.csv", n)), "--nats", url}, more...)...)
		return r.procs[name]
	}

	// Client n dies in step 2n+2, at the given one of its messages. Nothing from that message on reaches the broker.
	deaths := []struct {
		in    string
		kinds []wire.Kind
		at    int
	}{{"pull", []wire.Kind{wire.Pull}, 3}, {"training", []wire.Kind{wire.State, wire.Push}, 1}, {"push", []wire.Kind{wire.Push}, 3}}
	for n, d := range deaths {
		link, seen := newRelay(t, r.url), 0
		victim := site(n, link.url, "--direct", "off")
		link.filter(func(h *wire.Header) bool {
			if h.Step >= uint64(2*n+2) && (h.Kind == d.kinds[0] || h.Kind == d.kinds[len(d.kinds)-1]) {
				if seen++; seen == d.at {
					victim.kill()
				}
			}
			return seen < d.at
		})
	}
	inClosedNetwork(t, func() { site(3, newRelay(t, r.url).url) })
	for n := 4; n < 12; n++ {
		site(n, r.url)
	}
	for n, d := range deaths {
		r.procs[fmt.Sprint("clinic-", n)].exits(patience)
		r.until("the round waits for the client that died in "+d.in, func(s *watch.Status) bool {
			return len(s.Clients) == 12 && s.Clients[n].State == watch.ClientTraining && s.Clients[3].State == watch.ClientCounted
		})
		if out := start(t, "status", "ps", "status", spec.Name, "--nats", r.url).succeeds(); !strings.Contains(out, fmt.Sprintf("clinic-%d: training", n)) ||
			!strings.Contains(out, "client accuracy") {
			t.Errorf("status:\n%s", out)
		}
		site(n, r.url, "--replace")
	}
	for n := range 12 {
		r.procs[fmt.Sprint("clinic-", n)].succeeds()
	}
	out := start(t, "model", "ps", "model", spec.Name, "-o", filepath.Join(t.TempDir(), "model.safetensors"), "--nats", r.url).succeeds()
	if got := digestOf(t, out); got != want {
		t.Errorf("digest %.8s, of the simulation %.8s", got, want)
	}
	r.end()
}

// inClosedNetwork calls f on a thread whose new network namespace has only a loopback interface. The listeners and
// processes that f creates stay in that namespace.
func inClosedNetwork(t *testing.T, f func()) {
	runtime.LockOSThread() // After a failure the thread stays locked, and ends with the test.
	home, err := os.Open("/proc/thread-self/ns/net")
	closed(t, err)
	defer home.Close()
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	f()
	if err := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); err != nil {
		t.Fatal(err)
	}
	runtime.UnlockOSThread()
}
