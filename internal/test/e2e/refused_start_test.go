package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A start that is refused stores nothing that the next start in the same folder would trip over.
func TestRefusedStartLeavesNoTrace(t *testing.T) {
	t.Parallel()
	r := newRig(t, smallJob(t, "servers=1"))
	refused := func(text string, args ...string) {
		t.Helper()
		p := start(t, "refused", "ps", args...)
		p.says(text, patience)
		if code, _ := p.exits(patience); code == 0 || strings.Contains(p.output(), "is up") {
			t.Fatalf("%v was not refused, or not at once:\n%s", args, p.output())
		}
	}
	dir := filepath.Join(t.TempDir(), "server")
	serve := []string{"serve", "--nats", r.url, "--lease-ttl", "1s", "--dir", dir}
	refused("choose another --name", append(serve, "--name", "no name")...)
	if exists(dir) {
		t.Error("an invalid name has created the folder")
	}
	refused("in use by another live process", append(serve, "--name", "ps-1")...)
	refused("another", "serve", "--nats", r.url, "--name", "intruder", "--dir", filepath.Join(r.dir, "ps-1"))
	if name, err := os.ReadFile(filepath.Join(r.dir, "ps-1", "name")); string(name) != "ps-1\n" || exists(filepath.Join(dir, "name")) {
		t.Errorf("a refused name was stored; the folder of ps-1 has %q, %v", name, err)
	}
	start(t, "server", "ps", serve...).says("is up", patience)
	await(t, patience, say("the server stores its name"), func() bool { return exists(filepath.Join(dir, "name")) })

	keys, store := filepath.Join(t.TempDir(), "keys"), t.TempDir()
	start(t, "keys", "ps", "keys", keys, "--address", "127.0.0.1:"+r.port).succeeds()
	refused(r.port, "broker", "--dir", store, "--port", r.port, "--keys", filepath.Join(keys, "broker"))
	start(t, "broker", "ps", "broker", "--dir", store, "--port", "0").says("broker at ", patience)
}
