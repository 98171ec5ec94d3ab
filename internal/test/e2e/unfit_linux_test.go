package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/internal/core/watch"
)

// TestLinkDropsLargePackets: one end of a server's link has a smaller MTU than TCP has negotiated. The server reports
// that it is unfit, the job goes on without it, and the server gets backups again when the link is repaired.
func TestLinkDropsLargePackets(t *testing.T) {
	t.Parallel()
	if !ownNetwork(t) {
		return
	}
	const near, far, url = "192.0.2.1", "192.0.2.2", "nats://u:p@192.0.2.1:4222"
	here, dir := os.Getpid(), t.TempDir()
	ip(t, here, "link set lo up", "link add name bridge0 up type bridge", "addr add "+near+"/24 dev bridge0",
		"link add name near up master bridge0 type veth peer name far", "link set bridge0 mtu 1499 gso_max_segs 1")
	start(t, "broker", "ps", "broker", "--host", near, "--plaintext", "--user", "u", "--password", "p", "--dir", filepath.Join(dir, "broker")).says("broker at ", patience)
	closed(t, os.WriteFile(filepath.Join(binDir, "narrow"), []byte("#!/bin/sh\nexec unshare -n sh -c 'echo apart; exec \"$@\"' - \"$@\"\n"), 0o755))
	serve := func(name string) []string {
		return []string{"serve", "--nats", url, "--name", name, "--dir", filepath.Join(dir, name), "--direct", "off"}
	}
	start(t, "ps-near", "ps", serve("ps-near")...).says("is up", patience)
	apart := start(t, "ps-far", "narrow", append([]string{filepath.Join(binDir, "ps")}, serve("ps-far")...)...)
	apart.says("apart", patience)
	ip(t, here, fmt.Sprint("link set far netns ", apart.pid()))
	ip(t, apart.pid(), "addr add "+far+"/24 dev far", "link set far up gso_max_segs 1")
	apart.says("is up", patience)
	spec := smallJob(t, "name=j", "servers=0", "shards=2", "replicas=2", "workers=1", "steps=1000000", "timeouts.failover=3s")
	start(t, "submit", "ps", "submit", write(t, spec), "--nats", url).succeeds()
	r := newRigAt(t, spec, url)
	r.workers()
	protected := func(s *watch.Status) bool { return s.Step > 0 && s.State == watch.Running && len(s.WithoutBackup) == 0 }
	r.until("it trains with backups", protected)

	ip(t, here, "link set near mtu 1400")
	failed := r.until("a failover", func(s *watch.Status) bool { return s.Failovers > 0 })
	r.atStep(failed.Step + 5)
	apart.says("this server is unfit", patience)
	health := start(t, "health", "ps", "health", "--dir", filepath.Join(dir, "ps-far"))
	if code, _ := health.exits(patience); code == 0 || !strings.Contains(health.output(), "is unfit: large messages") {
		t.Errorf("health: %s", health.output())
	}
	ip(t, here, "link set near mtu 1500")
	apart.says("this server is fit again", patience)
	if s := r.until("it has backups again", protected); s.Rollbacks > 0 || failed.LastFailover.Node != "ps-far" {
		t.Errorf("%d rollbacks after %+v", s.Rollbacks, failed.LastFailover)
	}
}
