package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"tributary/comm/broker"
)

// The servers copy an uploaded job's files from each other, and commands read its model and a backup, although the
// broker takes only short messages.
func TestCheckpointsFitShortMessages(t *testing.T) {
	t.Parallel()
	b, err := broker.Start(broker.Options{StoreDir: t.TempDir(), MaxPayload: 512 << 10})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closed(t, b.Close()) })
	const n = 1_500_000
	r := &rig{t: t, dir: t.TempDir(), url: b.URL()}
	path := func(name string) string { return filepath.Join(r.dir, name) }
	run := func(args ...string) { start(t, args[0], "ps", append(args, "--nats", r.url)...).succeeds() }
	for _, name := range []string{"ps-1", "ps-2"} {
		args := []string{"serve", "--nats", r.url, "--name", name, "--dir", path(name), "--lease-ttl", "1m"}
		start(t, name, "ps", append(args, "--direct=off")...).says("is up", patience)
	}
	writeFirst(t, path("first.safetensors"), n)
	run("submit", write(t, vectorJob("large", n)), "--set", "model.init="+path("first.safetensors"), "--set", "timeouts.worker=1m")
	run("worker", "bench", "--job", "large", "--name", "w", "--warmup=0")
	for _, pattern := range []string{"gen-0-0.shard-0.db", "gen-0-0.shard-1.db", "gen-*-1.shard-0.db", "gen-*-1.shard-1.db"} {
		await(t, patience, say("both servers have "+pattern), func() bool {
			files, _ := filepath.Glob(path("ps-*/large/" + pattern))
			return len(files) >= 2
		})
	}
	run("model", "large", "-o", path("model.safetensors"))
	run("backup", "large", "-o", path("backup.tar"))
	backup, err := os.ReadFile(path("backup.tar"))
	closed(t, err)
	files, _ := filepath.Glob(path("ps-*/large/gen-*-1.shard-*.db"))
	for _, name := range files {
		if file, err := os.ReadFile(name); err != nil || !bytes.Contains(backup, file) {
			t.Errorf("the backup differs from %s: %v", name, err)
		}
	}
}
