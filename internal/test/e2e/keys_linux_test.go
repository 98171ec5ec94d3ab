package e2e

import (
	"bytes"
	"cmp"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/test/tier"
	"tributary/job/plan"
)

// capture collects the readable text in all packets of the test's own network namespace.
type capture struct {
	mu   sync.Mutex
	text []byte // runs of at least six printable characters
}

func newCapture(t *testing.T) *capture {
	const allProtocols = unix.ETH_P_ALL << 8 // in network byte order
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, allProtocols)
	if err != nil {
		t.Fatal(err)
	}
	closed(t, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, 16<<20))
	socket, c := os.NewFile(uintptr(fd), "packets"), &capture{}
	t.Cleanup(func() { socket.Close() })
	go func() { // ends with the socket
		for packet := make([]byte, 128<<10); ; {
			n, err := socket.Read(packet)
			if err != nil {
				return
			}
			c.add(packet[:n])
		}
	}()
	return c
}

func (c *capture) add(packet []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	from := 0
	for i, b := range append(packet, 0) {
		if b < ' ' || b > '~' {
			if i-from >= 6 {
				c.text = append(append(c.text, packet[from:i]...), '\n')
			}
			from = i + 1
		}
	}
}

func (c *capture) has(text string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return bytes.Contains(c.text, []byte(text))
}

// torchScript trains for 20 steps with the cluster of its argument, a credentials file, and prints a digest of the result.
// With the further argument "create" it only creates the job.
const torchScript = `
import hashlib, sys, torch, tributary
torch.set_num_threads(1)
torch.manual_seed(0)
model = torch.nn.Sequential()
model.add_module("confidential", torch.nn.Linear(4, 1))
opt = tributary.wrap(model, torch.optim.AdamW(model.parameters()), sys.argv[2], steps=20, ranks=1, creds=sys.argv[1])
if sys.argv[3:] != ["create"]:
    data = torch.utils.data.TensorDataset(torch.randn(64, 4), torch.randn(64, 1))
    for x, y in opt.loader(data, batch_size=8):
        opt.zero_grad()
        torch.nn.functional.mse_loss(model(x), y).backward()
        opt.step()
    print("digest", hashlib.sha256(b"".join(p.detach().numpy().tobytes() for p in model.parameters())).hexdigest())
opt.close()
`

// trainWithTorch lets a PyTorch script train with a worker's file, and compares the result with an operator's.
func (k *keyed) trainWithTorch(t *testing.T) {
	python := cmp.Or(os.Getenv("PYTHON"), "python3")
	if err := exec.Command(python, "-c", "import torch").Run(); err != nil {
		t.Skipf("NOT RUN: %s has no torch; PYTHON names another interpreter", python)
	}
	run := func(party string, args ...string) string {
		cmd := exec.CommandContext(t.Context(), python, append([]string{"-c", torchScript, k.file(party)}, args...)...)
		cmd.Env = append(environment(t), "PYTHONPATH=../../../python", "TRIBUTARY_WORKER="+filepath.Join(binDir, "worker"), "TRIBUTARY_DIRECT=tcp")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v:\n%s", party, err, out)
		}
		return string(out)
	}
	k.manage("--add", "lab", "--job", "torch")
	run("operator", "torch", "create")
	if got, want := digestIn(t, run("lab", "torch")), digestIn(t, run("operator", "reference")); got != want {
		t.Errorf("digest %s with a worker's file, and %s with the operator's", got, want)
	}
}

// TestSecureCluster runs the commands of docs/security.md from an empty folder, with three brokers, three servers, four
// workers and a PyTorch script. One worker has a network in which it can only connect to port 443. A broker and a
// server are killed. The network sees no name, subject or access token.
func TestSecureCluster(t *testing.T) {
	tier.Long(t)
	if !ownNetwork(t) {
		return
	}
	const near, far = "192.0.2.1", "192.0.2.2"
	ip(t, os.Getpid(), "link set lo up", "addr add "+near+"/32 dev lo", "link add near type veth peer name far", "addr add "+near+"/24 dev near", "link set near up")
	packets := newCapture(t)
	k := newKeyed(t, moving(t, "name=clinics"), near+":4222", near+":4223", near+":4224")
	for i := range 3 {
		name := fmt.Sprint("broker-", i)
		k.startBroker(name, "--host", "0.0.0.0", "--port", fmt.Sprint(4222+i), "--websocket", fmt.Sprint(443+i), "--cluster", "c", "--name", name,
			"--route-port", fmt.Sprint(6222+i), "--routes", near+":6222,"+near+":6223,"+near+":6224")
		k.server(fmt.Sprint("ps-", i+1), "--direct-at", "0.0.0.0:0")
	}
	var mu sync.Mutex
	secrets := []string{"confidential", "tb.clinics.", `"access"`, "CONNECT "}
	for i := range 3 {
		k.procs[fmt.Sprint("ps-", i+1)].says("is up", patience)
	}
	k.overhear(comm.WorkerSubject(k.spec.Name, "*"), func(m *wire.Message) {
		mu.Lock()
		defer mu.Unlock()
		if token := string(m.Tail); m.Kind == wire.Address && !slices.Contains(secrets, token) {
			secrets = append(secrets, token)
		}
	})
	k.operate("submit", write(t, k.spec))
	k.site("clinic-a", "--job", "clinics")
	k.site("clinic-b")
	k.site("replicas", "--pool", "--job", "clinics")

	k.manage("--add", "clinic-far", "--job", "clinics", "--address", "wss://"+near)
	closed(t, os.WriteFile(filepath.Join(binDir, "apart"), []byte("#!/bin/sh\nexec unshare -n sh -c 'echo apart; exec \"$@\"' - \"$@\"\n"), 0o755))
	apart := start(t, "clinic-far", "apart", filepath.Join(binDir, "worker"), "run", "--job", "clinics", "--creds", k.file("clinic-far"), "--direct", "tcp")
	apart.says("apart", patience)
	ip(t, os.Getpid(), fmt.Sprint("link set far netns ", apart.pid()))
	// No other TCP packet may leave, not even the reply to an incoming connection.
	ip(t, apart.pid(), "rule add priority 1 ipproto tcp dport 443 lookup main", "rule add priority 2 ipproto tcp prohibit",
		"addr add "+far+"/24 dev far", "link set far up")

	k.attach()
	k.safe()
	k.procs["broker-1"].kill()
	k.safe()
	k.destroy("ps-2")
	var names []string
	for _, w := range k.safe("ps-2").Workers {
		if w.Alive && len(w.Ranks) == 1 {
			names = append(names, w.Name)
		}
	}
	if len(names) != 4 || !slices.Contains(names, "clinic-far") || !slices.Contains(names, "clinic-a") || strings.Contains(apart.output(), "direct connection") {
		t.Errorf("these workers have a rank: %v", names)
	}
	k.procs["clinic-a"].says("direct connection", patience)
	k.manage("--revoke", "clinic-b")
	if code, _ := k.procs["clinic-b"].exits(patience); code != 1 {
		t.Errorf("the revoked worker has exit code %d", code)
	}
	k.safe()
	k.endsLikeUp()
	t.Run("PyTorch", k.trainWithTorch)

	// The capture does see what travels in plain text.
	plain, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	await(t, patience, say("the capture sees plain text"), func() bool {
		plain.WriteTo([]byte("in plain text"), plain.LocalAddr()) // a lost packet is repeated
		return packets.has("in plain text")
	})
	pipeline, err := plan.Compile(k.rec)
	closed(t, err)
	mu.Lock()
	defer mu.Unlock()
	if len(secrets) < 8 {
		t.Errorf("too few access tokens were issued: %q", secrets)
	}
	for _, secret := range append(secrets, pipeline.Layout.Tensors[0].Name) {
		if len(secret) < 6 || packets.has(secret) {
			t.Errorf("the network can read %q, or it is too short to tell", secret)
		}
	}
}
