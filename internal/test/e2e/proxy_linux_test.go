package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"tributary/internal/core/watch"
	"tributary/internal/test/ports"
)

// TestSiteBehindTinyproxy trains a job whose only worker reaches the broker through a real proxy, with TLS and a password.
// Loopback addresses use no proxy, so the worker's file has the form 127.1, which only the proxy takes for an address.
func TestSiteBehindTinyproxy(t *testing.T) {
	t.Parallel()
	program := func(name string) string {
		path, err := exec.LookPath(name)
		if err != nil {
			t.Skipf("NOT RUN: %s is missing; Debian has it in the package tinyproxy-bin", name)
		}
		path, err = filepath.Rel(binDir, path)
		closed(t, err)
		return path
	}
	tinyproxy, env := program("tinyproxy"), program("env")
	port, address := ports.Free(t, 3)
	k := newKeyed(t, moving(t, "servers=1", "shards=1", "ranks=1", "workers=1"), address[0])
	config := filepath.Join(k.dir, "tinyproxy.conf")
	closed(t, os.WriteFile(config, fmt.Appendf(nil, "Listen 127.0.0.1\nPort %d\nConnectPort %d\nBasicAuth site secret\nTimeout 600\n", port[2], port[1]), 0o600))
	proxy := start(t, "tinyproxy", tinyproxy, "-d", "-c", config)
	k.startBroker("broker", "--port", strconv.Itoa(port[0]), "--websocket", strconv.Itoa(port[1]))
	k.server("ps-1")
	k.operate("submit", write(t, k.spec))
	k.manage("--add", "site", "--address", fmt.Sprint("wss://127.1:", port[1]))
	awaitListener(t, address[2])
	through := func(user, name string, args ...string) *proc {
		return start(t, name, env, append([]string{"NO_PROXY=", "no_proxy=", "HTTPS_PROXY=http://" + user + address[2], filepath.Join(binDir, name)},
			append(args, "--creds", k.file("site"))...)...)
	}

	doctor := through("", "ps", "doctor")
	if code, _ := doctor.exits(patience); code != 1 || !strings.Contains(doctor.output(), "wants a user and password") {
		t.Errorf("doctor without the password: exit code %d:\n%s", code, doctor.output())
	}
	through("site:secret@", "ps", "doctor").succeeds()
	through("site:secret@", "worker", "run", "--job", k.spec.Name, "--direct", "off")
	k.attach()
	k.atStep(10)

	// The worker depends on the proxy, and returns with it.
	proxy.kill()
	proxy.exits(patience)
	stuck := k.until("the job waits", func(s *watch.Status) bool { return s.WaitingFor != nil && s.WaitingFor.Seconds > 0.5 })
	start(t, "tinyproxy", tinyproxy, "-d", "-c", config)
	k.atStep(stuck.Step + 10)
	k.endsLikeUp()
}
