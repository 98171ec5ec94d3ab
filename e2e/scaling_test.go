package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/internal/tier"
)

// Release 0.8.0 refuses what it would scale wrongly, and its stored jobs work with a schema that was written again.
func TestScalingBesideRelease(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	old := buildRelease(t, "771b73d2", "ps")
	r := &rig{t: t, dir: t.TempDir(), port: "0", procs: map[string]*proc{}}
	r.startBroker()
	r.server("ps-1", "--lease-ttl", "1m")
	table, schema := filepath.Join(r.dir, "all.csv"), filepath.Join(r.dir, "schema.json")
	rows := "age,ward,stamp,outcome\n"
	for i := range 90 {
		rows += fmt.Sprintf("%d,%s,%d,%d\n", 20+i*7%61, []string{"icu", "day"}[i%2], 1700000000+i*13%31, i*7%61/25)
	}
	closed(t, os.WriteFile(table, []byte(rows), 0o644))
	run := func(program string, args ...string) *proc { return start(t, args[0], program, args...) }
	site := func(name string) *proc {
		return run(old, "worker", "run", "--job", name, "--name", "clinic", "--data", table, "--nats", r.url)
	}
	refuses := func(p *proc, want string) {
		t.Helper()
		if code, _ := p.exits(patience); code == 0 || !strings.Contains(p.output(), want) {
			t.Errorf("%s of 0.8.0: exit code %d, want a refusal with %q:\n%s", p.name, code, want, p.output())
		}
	}
	sites := writeText(t, fmt.Sprintf("{name: sites, federated: {clients: 1, rounds: 1, min_available_nodes: 1}, data: {name: local, schema: %q}}", schema))
	plain := writeText(t, fmt.Sprintf("{name: plain, steps: 4, workers: 1, data: {path: %q, schema: %q}}", table, schema))

	for _, program := range []string{old, "ps"} {
		run(program, "data", table, "-o", schema).succeeds()
		run(program, "submit", sites, "--nats", r.url).succeeds()
		run(program, "submit", plain, "--nats", r.url).succeeds()
	}
	r.command("worker", "run", "--job", "plain").succeeds()
	site("sites").succeeds()

	r.command("submit", sites, "--set", "name=fresh").succeeds()
	refuses(site("fresh"), "newer version")
	refuses(run(old, "submit", sites, "--set", "name=other", "--nats", r.url), "csv-since-0.9.0")
	folder := filepath.Join(r.dir, "run")
	run("ps", "up", plain, "--dir", folder).succeeds()
	refuses(run(old, "predict", folder, table), "csv-since-0.9.0")
}
