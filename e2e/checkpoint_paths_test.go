package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"tributary/comm/broker"
	"tributary/internal/tier"
)

// movesCheckpoints starts a server of each given program. The program client uploads a job, whose files the servers copy
// from each other. It then reads the model and a backup, and returns the model.
func (r *rig) movesCheckpoints(client string, servers [2]string, flags ...string) []byte {
	const n = 1_500_000
	t, names := r.t, []string{"ps-1", "ps-2"}
	path := func(name string) string { return filepath.Join(r.dir, name) }
	run := func(args ...string) { start(t, args[0], client, append(args, "--nats", r.url)...).succeeds() }
	for i, name := range names {
		args := []string{"serve", "--nats", r.url, "--name", name, "--dir", path(name), "--lease-ttl", "1m"}
		start(t, name, servers[i], append(args, flags...)...).says("is up", patience)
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
	model, err := os.ReadFile(path("model.safetensors"))
	closed(t, err)
	return model[len(model)-4*n:]
}

func TestCheckpointsFitShortMessages(t *testing.T) {
	t.Parallel()
	b, err := broker.Start(broker.Options{StoreDir: t.TempDir(), MaxPayload: 512 << 10})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closed(t, b.Close()) })
	r := &rig{t: t, dir: t.TempDir(), url: b.URL()}
	r.movesCheckpoints("ps", [2]string{"ps", "ps"}, "--direct=off")
}

// TestCheckpointsOfMixedReleases runs a server of 0.8.0 beside today's, with the commands of both releases.
func TestCheckpointsOfMixedReleases(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	old := buildRelease(t, "771b73d2", "ps")
	var models [][]byte
	for _, client := range []string{old, "ps"} {
		for _, flags := range [][]string{nil, {"--direct=off"}} {
			servers := [2]string{old, "ps"}
			if flags != nil { // Commands read from the first server.
				slices.Reverse(servers[:])
			}
			r := &rig{t: t, dir: t.TempDir(), port: "0", procs: map[string]*proc{}}
			r.startBroker()
			models = append(models, r.movesCheckpoints(client, servers, flags...))
		}
	}
	if len(slices.CompactFunc(models, bytes.Equal)) != 1 {
		t.Error("the models differ")
	}
}
