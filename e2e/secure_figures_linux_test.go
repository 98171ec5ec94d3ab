package e2e

import (
	"os"
	"slices"
	"testing"
	"time"
)

// TestClientFiguresSecureSum measures a server's CPU time per round, in turns without and with a secure sum.
func TestClientFiguresSecureSum(t *testing.T) {
	if os.Getenv("TRIBUTARY_FIGURES") != "1" {
		t.Skip("SKIPPED: figures of registered clients, which `make bench-sites` measures")
	}
	c := newConsortium(t)
	for _, direct := range []string{"tcp", "off"} {
		var plain, secure []time.Duration
		for range 3 {
			plain = append(plain, c.serverTime(t, false, direct))
			secure = append(secure, c.serverTime(t, true, direct))
		}
		slices.Sort(plain)
		slices.Sort(secure)
		t.Logf("RESULT a server's CPU time per round, --direct %s: plain %v, secure sum %v, medians' ratio %.2f",
			direct, plain, secure, float64(secure[1])/float64(plain[1]))
	}
}

// serverTime returns the server's CPU time per round of FedAvg with 4 million parameters, without checkpoints.
func (c *consortium) serverTime(t *testing.T, secure bool, direct string) time.Duration {
	r := c.submit(t, secure, "strategy=FedAvg", "model.hidden=[2000, 2000]", "chunk=0", "checkpoint.every=0",
		"federated.rounds=16", "federated.local={batch: 64, lr: 0.001}")
	defer r.end()
	var sites []*proc
	for n := range 3 {
		sites = append(sites, c.site(r, n, "--nats", r.url, "--direct", direct))
	}
	first := r.atStep(3).Step
	before := r.cpuTime()
	last := r.atStep(13).Step
	spent := r.cpuTime() - before
	for _, p := range sites {
		p.succeeds()
	}
	return spent / time.Duration(last-first)
}
