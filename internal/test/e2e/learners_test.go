package e2e

import (
	"context"
	"testing"

	"tributary/comm"
	"tributary/internal/client"
	"tributary/internal/core/ledger"
	"tributary/internal/test/tier"
	"tributary/job/jobfile"
)

// The page of a job with fragments lists its learners, and says why one misses rounds.
func TestBrowserLearners(t *testing.T) {
	tier.Long(t)
	b := newTab(t)
	s, err := jobfile.Parse([]byte("{name: llm, model: {kind: tensors, tensors: [{name: w, shape: [1000]}]}, data: {name: none}, steps: 1000000, diloco: {every: 4, fragments: 2}}"))
	if err != nil {
		t.Fatal(err)
	}
	r := newRig(t, s)
	for name, steps := range map[string]int{"w1": 1 << 30, "stuck": 3} {
		c, err := comm.DialNATS(t.Context(), comm.Options{URL: r.url, Name: name, Wait: patience})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		w, err := client.Join(t.Context(), client.Options{Conn: c, Job: s.Name, Worker: name})
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		if err := w.WithLearner(t.Context(), func(l *client.Learner) error { l.Overlap = 0; return nil }); err != nil {
			t.Fatal(err)
		}
		go w.Learn(t.Context(), make([]float32, 1000), func(ledger.Streams) (uint64, float64, error) { // ends with Close
			if steps--; steps < 0 {
				return 0, 0, context.Canceled
			}
			return 100, 1, nil
		})
	}
	b.open(start(t, "web", "ps", "web", "--nats", r.url).address())
	b.reads(sentence, "^stuck was in none of the last [0-9]+ rounds", patience)
	b.reads("document.body.innerText", `(?is)learners, goodput.*tokens/s.*w1`, patience)
	b.wideAndNarrow("learners")
}
