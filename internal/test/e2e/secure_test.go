package e2e

import (
	"bytes"
	"compress/flate"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"tributary/comm/wire"
	"tributary/internal/core/watch"
	"tributary/job/jobfile"
)

// consortium is a folder with the data, the schema and the roster of the sites s0 to s2.
type consortium struct {
	dir, table string
	keys       []string // the paths of the key files
	roster     []string
}

const consortiumJob = "name: clinics\nstrategy: FedYogi\nmodel: {kind: mlp, hidden: [64]}\nchunk: 100\n" +
	"checkpoint: {every: 3}\nfederated: {clients: 3, rounds: 6, min_available_nodes: 3}\n"

func newConsortium(t *testing.T) *consortium {
	t.Helper()
	c := &consortium{dir: t.TempDir(), table: filepath.Join(t.TempDir(), "all.csv")}
	rows := []string{"age,dose,outcome"}
	for i := range 100 {
		age, dose := 20+i*37%71, i*53%101
		rows = append(rows, fmt.Sprintf("%d,%d.5,%s", age, dose, []string{"well", "ill", "critical"}[(age+dose)/65]))
	}
	closed(t, os.WriteFile(c.table, []byte(strings.Join(rows, "\n")), 0o644))
	start(t, "data", "ps", "data", c.table, "--split", writeText(t, consortiumJob+"data: "+c.table), "-o", c.dir).succeeds()
	for _, name := range []string{"s0", "s1", "s2"} {
		p := start(t, "site-key", "ps", "site-key", name)
		c.roster = append(c.roster, strings.TrimSpace(p.succeeds()))
		c.keys = append(c.keys, filepath.Join(p.cmd.Dir, name+".key"))
	}
	closed(t, os.WriteFile(filepath.Join(c.dir, "roster.txt"), []byte(strings.Join(c.roster, "\n")), 0o644))
	return c
}

// submit starts a cluster with the consortium's job, changed by the assignments.
func (c *consortium) submit(t *testing.T, secure bool, sets ...string) *rig {
	t.Helper()
	spec, err := jobfile.Parse([]byte(consortiumJob + "data: {name: local, schema: " + c.dir + "/schema.json}"))
	closed(t, err)
	closed(t, jobfile.Apply(spec, sets...))
	if secure {
		spec.SecureSum.Roster = c.roster
	}
	return newRig(t, spec)
}

// site starts a process of site n.
func (c *consortium) site(r *rig, n int, args ...string) *proc {
	name := fmt.Sprint("s", n)
	if r.spec.HasSecureSum() {
		args = append(args, "--key", c.keys[n], "--roster", filepath.Join(c.dir, "roster.txt"))
	}
	r.procs[name] = start(r.t, name, "worker", append([]string{"run", "--job", r.spec.Name, "--name", name, "--replace",
		"--client", fmt.Sprint(n), "--data", filepath.Join(c.dir, fmt.Sprintf("client-%d.csv", n))}, args...)...)
	return r.procs[name]
}

// TestSecureSum records what a site sends while another is killed in round 3 and the server in round 5. The site then
// repeats its updates, so the recording would compress if an update were plain or a mask were used again.
func TestSecureSum(t *testing.T) {
	t.Parallel()
	c := newConsortium(t)
	if info, err := os.Stat(c.keys[0]); err != nil || info.Mode().Perm() != 0o600 && runtime.GOOS != "windows" {
		t.Errorf("the key file is %v, %v", info, err)
	}
	want := digestOf(t, start(t, "simulate", "ps", "simulate", writeText(t, consortiumJob+"data: "+c.table)).succeeds())
	r := c.submit(t, true)
	recording, err := r.nats.SubscribeSync("tb.clinics.shard.*.s0")
	closed(t, err)
	closed(t, r.nats.Flush())
	c.site(r, 0, "--nats", r.url, "--direct", "off")
	c.site(r, 1, "--nats", r.url)
	stallIn := func(step uint64) *proc {
		link := newRelay(t, r.url)
		link.filter(func(h *wire.Header) bool {
			return h.Kind != wire.Push || h.Timeline > 1 || h.Step < step || h.Chunk == 0
		})
		p := c.site(r, 2, "--nats", link.url, "--direct", "off")
		r.until("the round lacks a part of an update", func(s *watch.Status) bool {
			return s.Step == step && s.Clients[0].State == watch.ClientCounted
		})
		return p
	}
	stallIn(2).kill()
	stallIn(4)
	r.procs["ps-1"].kill()
	r.procs["ps-1"].exits(patience)
	r.server("ps-1")
	for _, name := range []string{"s0", "s1", "s2"} {
		r.procs[name].succeeds()
	}
	out := start(t, "model", "ps", "model", r.spec.Name, "-o", "model.safetensors", "--nats", r.url).succeeds()
	if got := digestOf(t, out); got != want {
		t.Errorf("digest %.8s, of the plain job %.8s", got, want)
	}
	closed(t, r.nats.Flush())
	sent, attempts := recordedPayloads(t, recording)
	var packed bytes.Buffer
	w, _ := flate.NewWriter(&packed, flate.BestCompression) // The level is valid.
	_, err = w.Write(sent)
	closed(t, err)
	closed(t, w.Close())
	if attempts < 9 || packed.Len() < len(sent) {
		t.Errorf("the %d bytes of %d updates compress to %d", len(sent), attempts, packed.Len())
	}
	r.end()
}

// recordedPayloads returns the payloads that have arrived, without retries, and the number of updates among them.
func recordedPayloads(t *testing.T, recording *nats.Subscription) (all []byte, updates int) {
	t.Helper()
	n, _, err := recording.Pending()
	closed(t, err)
	seen := map[string][]byte{}
	for range n {
		frame, err := recording.NextMsg(patience)
		closed(t, err)
		m, err := wire.Decode(frame.Data, nil)
		closed(t, err)
		id := fmt.Sprintf("chunk %d of step %d in view %d", m.Chunk, m.Step, m.View)
		switch {
		case len(m.Tail) == 0 || bytes.Equal(seen[id], m.Tail):
			continue
		case seen[id] != nil || len(m.Tail) != 8*int(m.Count+1):
			t.Errorf("%s has %d bytes for %d values, or differs in a retry", id, len(m.Tail), m.Count)
		case m.Chunk == 0:
			updates++
		}
		seen[id], all = m.Tail, append(all, m.Tail...)
	}
	return all, updates
}
