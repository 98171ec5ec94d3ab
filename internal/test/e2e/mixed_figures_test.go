package e2e

import (
	"os"
	"testing"
	"time"

	"tributary/internal/core/watch"
	"tributary/job/jobfile"
)

// TestMixedNetworkFigures measures a federated job with two directly connected workers and one behind the broker
// against the same job with all three behind the broker: `make bench-mixed`. It judges nothing, for machines are noisy.
func TestMixedNetworkFigures(t *testing.T) {
	if os.Getenv("TRIBUTARY_FIGURES") != "1" {
		t.Skip("SKIPPED: figures of a mixed network, which `make bench-mixed` measures")
	}
	var mixed, broker []float64
	for i := range 3 {
		mixed, broker = append(mixed, roundsPerSecond(t, "shared")), append(broker, roundsPerSecond(t, "off"))
		t.Logf("turn %d: %.1f rounds/s mixed, %.1f behind the broker", i+1, mixed[i], broker[i])
	}
	t.Logf("RESULT rounds/s mixed %.1f, behind the broker %.1f, ratio %.2f", median(mixed), median(broker), median(mixed)/median(broker))
}

// roundsPerSecond runs the job for a few seconds, with two of its three workers connected as direct says.
func roundsPerSecond(t *testing.T, direct string) float64 {
	s, err := jobfile.Parse([]byte("name: fed\nmodel: {kind: softmax}\nstrategy: FedAvg\nservers: 1\nfederated: {clients: 20, rounds: 1000000, fraction_train: 0.1}\n"))
	if err != nil {
		t.Fatal(err)
	}
	r := newRig(t, s)
	defer r.end()
	r.worker("a", "--direct", "off")
	r.worker("b", "--direct", direct)
	r.worker("c", "--direct", direct)
	joined := r.until("all workers join", func(s *watch.Status) bool { return len(s.Workers) == 3 })
	before, began := r.atStep(joined.Step+6).Step, time.Now()
	<-time.After(6 * time.Second)
	rate := float64(r.atStep(before).Step-before) / time.Since(began).Seconds()
	for _, name := range []string{"a", "b", "c"} {
		r.procs[name].kill()
		delete(r.procs, name)
	}
	return rate
}
