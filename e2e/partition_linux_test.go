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

	"tributary/cluster/admin"
	"tributary/watch"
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
	cmd := exec.Command("unshare", "-rn", os.Args[0], "-test.run", "^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), inNamespace+"=1")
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
	start(t, "broker", "ps", "broker", "--host", near, "--user", "u", "--password", "p", "--dir", filepath.Join(dir, "broker")).says("broker at ", patience)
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
