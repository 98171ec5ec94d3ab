package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"tributary/cluster/admin"
	"tributary/comm"
	"tributary/internal/core/watch"
	"tributary/internal/test/tier"
)

// inNamespace is set in a test process that has a network of its own.
const inNamespace = "E2E_IN_NAMESPACE"

// ownNetwork reports whether this process has a network namespace of its own. If not, it runs the test in
// one that has: the machine's network is never touched.
func ownNetwork(t *testing.T) bool {
	if os.Getenv(inNamespace) != "" {
		return true
	}
	if out, err := exec.Command("unshare", "-rn", "sh", "-c", "nsenter -V && ip link add near type veth peer name far").CombinedOutput(); err != nil {
		t.Skipf("NOT RUN: needs unshare, nsenter, ip and user namespaces: %v: %s", err, out)
	}
	if err := build(); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("unshare", "-rn", os.Args[0], "-test.run", "^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), inNamespace+"=1", parentBinDir+"="+binDir)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
	return false
}

// ip runs commands of ip in the network of a process.
func ip(t *testing.T, pid int, commands ...string) {
	t.Helper()
	for _, c := range commands {
		if out, err := exec.Command("nsenter", append([]string{"-t", strconv.Itoa(pid), "-n", "ip"}, strings.Fields(c)...)...).CombinedOutput(); err != nil {
			t.Fatalf("ip %s: %v: %s", c, err, out)
		}
	}
}

// TestPartition: a server in a network of its own loses what it sends, what it receives, and both. The first time it
// coordinates. Others take its shards while it runs on, and it is a new server when the link is back.
func TestPartition(t *testing.T) {
	t.Parallel()
	if !ownNetwork(t) {
		return
	}
	const near, far, url = "192.0.2.1", "192.0.2.2", "nats://u:p@192.0.2.1:4222"
	here, dir := os.Getpid(), t.TempDir()
	ip(t, here, "link set lo up", "link add near type veth peer name far", "addr add "+near+"/24 dev near", "link set near up")
	start(t, "broker", "ps", "broker", "--host", near, "--plaintext", "--user", "u", "--password", "p", "--dir", filepath.Join(dir, "broker")).says("broker at ", patience)
	closed(t, os.WriteFile(filepath.Join(binDir, "apart"), []byte("#!/bin/sh\nexec unshare -n sh -c 'ip link set lo up; echo apart; exec \"$@\"' - \"$@\"\n"), 0o755))
	apart := start(t, "ps-far", "apart", filepath.Join(binDir, "ps"), "serve", "--nats", url, "--name", "ps-far", "--dir", filepath.Join(dir, "ps-far"), "--direct", "off")
	apart.says("apart", patience)
	there := apart.pid()
	ip(t, here, fmt.Sprint("link set far netns ", there))
	ip(t, there, "addr add "+far+"/24 dev far", "link set far up")
	spec := moving(t, "servers=0", "workers=2")
	start(t, "submit", "ps", "submit", write(t, spec), "--nats", url).succeeds()
	r := newRigAt(t, spec, url)
	closed(t, os.Symlink(filepath.Join(dir, "ps-far"), filepath.Join(r.dir, "ps-far")))
	r.server("ps-2")
	r.workers()
	first := r.safe()
	peer := map[int]string{here: far + " dev near", there: near + " dev far"}
	for _, senders := range [][]int{{here}, {there}, {here, there}} {
		for _, pid := range senders {
			ip(t, pid, "neigh replace "+peer[pid]+" lladdr 02:00:00:00:00:01") // frames go nowhere
		}
		r.safe("ps-far")
		for _, pid := range senders {
			ip(t, pid, "neigh del "+peer[pid])
		}
		r.until("it takes shards again", func(s *watch.Status) bool {
			closed(t, admin.Rebalance(t.Context(), r.nats, r.rec))
			return slices.Contains(owners(s), "ps-far")
		})
		sameWorkers(t, first, r.safe())
	}
	r.endsUndisturbed()
}

// bridgedBroker returns the address of broker i of [bridgedBrokers].
func bridgedBroker(i int) string { return fmt.Sprint("192.0.2.", i+1) }

// bridgedBrokers starts the brokers b0 to b2, each in a network of its own, and returns their URLs and the processes that
// hold those networks.
func bridgedBrokers(t *testing.T) (urls []string, pids []int) {
	here := os.Getpid()
	ip(t, here, "link set lo up", "link add name hub up type bridge", "addr add 192.0.2.9/24 dev hub")
	script := "#!/bin/sh\nexec unshare -n sh -c 'echo apart; " +
		"until ip route | grep -q eth0; do sleep 0.05; done; exec \"$@\"' - \"$@\"\n"
	closed(t, os.WriteFile(filepath.Join(binDir, t.Name()), []byte(script), 0o755))
	for i := range 3 {
		name, host := fmt.Sprint("b", i), bridgedBroker(i)
		p := start(t, name, t.Name(), filepath.Join(binDir, "ps"), "broker", "--cluster", "c", "--name", name,
			"--dir", t.TempDir(), "--host", host, "--plaintext", "--user", "u", "--password", "p",
			"--routes", "192.0.2.1:6222,192.0.2.2:6222,192.0.2.3:6222")
		p.says("apart", patience)
		ip(t, here, fmt.Sprintf("link add name to%d up master hub type veth peer name eth0 netns %d", i, p.pid()))
		ip(t, p.pid(), "link set lo up", "addr add "+host+"/24 dev eth0", "link set eth0 up")
		urls, pids = append(urls, "nats://u:p@"+host+":4222"), append(pids, p.pid())
	}
	for i, url := range urls {
		nc, name := connect(t, url), fmt.Sprint("b", i) // The connection leaves a broker that lacks a route, so it asks by name.
		await(t, patience, say("all routes exist"), func() bool { return len(comm.AskReach(t.Context(), nc, name).Peers) == 2 })
	}
	return urls, pids
}

func TestBrokersLoseEachOther(t *testing.T) { loseRoutes(t, 0) }

func TestBrokerLosesBothRoutes(t *testing.T) {
	tier.Long(t)
	loseRoutes(t, 0, 1)
}

// loseRoutes cuts broker b2, which has two servers and a worker, off from the given brokers. The other server and worker
// use b0. Each process was given only its own broker's address, but can reach all three.
func loseRoutes(t *testing.T, others ...int) {
	t.Parallel()
	if !ownNetwork(t) {
		return
	}
	urls, pids := bridgedBrokers(t)
	spec := moving(t, "replicas=2", "workers=2", "timeouts={replace: 1m}")
	r := &rig{t: t, dir: t.TempDir(), url: urls[2], spec: spec, procs: map[string]*proc{}}
	r.server("ps-1", "--lease-ttl", "3s")
	r.server("ps-2", "--lease-ttl", "3s")
	r.worker("w1")
	r.url = urls[0]
	r.server("ps-3", "--lease-ttl", "3s")
	r.worker("w2")
	r.submit()
	await(t, patience, say("b2 leads the store, which is the worst case"), func() bool {
		leader := r.storeLeader()
		if leader != "" && leader != "b2" {
			r.nats.Request("$JS.API.STREAM.LEADER.STEPDOWN.KV_tributary", []byte(`{"placement":{"preferred":"b2"}}`), time.Second)
		}
		return leader == "b2"
	})
	r.safe()

	for _, i := range others {
		ip(t, pids[2], "route add blackhole "+bridgedBroker(i))
		ip(t, pids[i], "route add blackhole "+bridgedBroker(2))
	}
	cut := time.Now()
	for _, name := range []string{"ps-1", "ps-2", "w1"} {
		r.procs[name].says("broker lost", patience)
	}
	t.Logf("moved after %v", time.Since(cut))
	if s := r.checkpoints(); s.Rollbacks > 0 {
		t.Errorf("%d rollbacks", s.Rollbacks)
	}
	t.Logf("a new checkpoint after %v", time.Since(cut))
	if len(others) == 1 {
		await(t, patience, say("the broker with both routes leads the store"), func() bool { return r.storeLeader() == "b1" })
	}
	r.url = strings.Join([]string{urls[2], urls[0], urls[1]}, ",")
	const named = "no route between brokers b0 and b2"
	var out string // The command leaves out a broker that takes more than a second to answer.
	await(t, patience, func() string { return "status does not name the route:\n" + out }, func() bool {
		out = r.command("status", spec.Name, "--timeout", "30s").succeeds()
		return strings.Contains(out, named)
	})
	doctor := r.command("doctor") // It also reports an election, if one is under way.
	doctor.says(named, patience)
	doctor.exits(patience)
	r.asUndisturbed()
}

// storeLeader returns the name of the broker that leads the store, or "" during an election.
func (r *rig) storeLeader() string {
	js, err := jetstream.New(r.nats)
	closed(r.t, err)
	stream, err := js.Stream(r.t.Context(), "KV_tributary")
	if err != nil {
		return ""
	}
	return stream.CachedInfo().Cluster.Leader
}
