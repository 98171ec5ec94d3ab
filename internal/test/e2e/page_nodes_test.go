package e2e

import (
	"path/filepath"
	"testing"
)

// The page of a decentralized job shows its rule and its nodes, in a cluster, after tributary up and after a simulation.
func TestBrowserNodes(t *testing.T) {
	b, dir := newTab(t), t.TempDir()
	spec := nodesJob(t)
	start(t, "up", "ps", "up", write(t, spec), "--dir", filepath.Join(dir, "star"), "--set", "decentralized.topology=star").succeeds()
	for name, set := range map[string]string{"torus": "decentralized.topology=torus", "one_peer": "decentralized={rule: atc, topology: one_peer}", "adam": "strategy=FedAdam"} {
		start(t, name, "ps", "simulate", "--dir", filepath.Join(dir, name), "--set", set, "--set", "model={kind: mlp, hidden: [8]}").succeeds()
	}
	r := newSteadyRig(t, spec)
	r.workers()
	for _, name := range []string{"w1", "w2", "w3"} {
		r.procs[name].succeeds()
	}
	b.open(start(t, "web", "ps", "web", dir, "--nats", r.url, "--http", "127.0.0.1:0").address())

	const text = "document.body.innerText"
	for _, c := range []struct{ id, heading, edges string }{
		{"torus", "dsgd.*commonest class.*16 nodes, topology torus", "32"},
		{"one_peer", "atc.*16 nodes, topology one_peer", "64"},
		{"star", "dsgd.*commonest class.*6 nodes, topology star", "5"},
		{"@nodes", "dsgd.*6 nodes, topology ring", "6"},
	} {
		b.eval(`location.hash = '#/run/` + c.id + `'`)
		b.reads(text, `(?s), `+c.heading+`.*Node \d+ is farthest.*consensus distance\s+\d`, patience)
		b.reads(`String(document.querySelectorAll('.network svg > path').length)`, "^"+c.edges+"$", patience)
		b.reads(`String(`+text+`.includes('client'))`, "false", patience)
		b.wideAndNarrow("nodes-" + c.id)
	}
	b.reads(text, `w1\s+finished`, patience)
	b.reads(`String(document.querySelectorAll('.river .bad').length)`, "^0$", patience)

	b.eval(`location.hash = '#/cluster'`)
	b.reads(text, `w1\s+has left`, patience)
	b.reads(`String(document.querySelectorAll('.jobs .stuck').length)`, "^0$", patience)

	b.eval(`location.hash = '#/runs'`)
	b.reads(headings, `^run\|rule\|model\|`, patience)
	b.reads(text, `adam\s+FedAdam\s+mlp 8`, patience)
	b.reads(text, `nodes\s+dsgd\s+softmax`, patience)
	b.wideAndNarrow("nodes-compared")
}
