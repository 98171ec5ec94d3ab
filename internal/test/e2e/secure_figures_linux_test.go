package e2e

import (
	"fmt"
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
	cpu, _ := c.roundTimes(t, secure, direct, 0)
	return cpu
}

// TestClientFiguresCheckpoints measures a round in interleaved runs that save every tenth round or every round.
func TestClientFiguresCheckpoints(t *testing.T) {
	if os.Getenv("TRIBUTARY_FIGURES") != "1" {
		t.Skip("SKIPPED: figures of registered clients, which `make bench-sites` measures")
	}
	c := newConsortium(t)
	intervals := []int{10, 1}
	var cpu, wall [2][3]time.Duration
	for run := range 3 {
		for i, every := range intervals {
			cpu[i][run], wall[i][run] = c.roundTimes(t, false, "tcp", every)
		}
	}
	for i, every := range intervals {
		slices.Sort(cpu[i][:])
		slices.Sort(wall[i][:])
		t.Logf("RESULT checkpoint.every %d: a server's CPU time per round %v, duration of a round %v", every, cpu[i], wall[i])
	}
}

// roundTimes returns the server's CPU time and the elapsed time per round, with the given checkpoint interval.
func (c *consortium) roundTimes(t *testing.T, secure bool, direct string, every int) (cpu, wall time.Duration) {
	r := c.submit(t, secure, "strategy=FedAvg", "model.hidden=[2000, 2000]", "chunk=0", fmt.Sprint("checkpoint.every=", every),
		"federated.rounds=16", "federated.local={batch: 64, lr: 0.001}")
	defer r.end()
	var sites []*proc
	for n := range 3 {
		sites = append(sites, c.site(r, n, "--nats", r.url, "--direct", direct))
	}
	first := r.atStep(3).Step
	before, began := r.cpuTime(), time.Now()
	last := r.atStep(13).Step
	spent, took := r.cpuTime()-before, time.Since(began)
	for _, p := range sites {
		p.succeeds()
	}
	return spent / time.Duration(last-first), took / time.Duration(last-first)
}
