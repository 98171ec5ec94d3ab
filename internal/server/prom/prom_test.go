package prom

import (
	"context"
	"fmt"
	"maps"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"tributary/internal/core/watch"
	"tributary/internal/server/metrics"
	"tributary/internal/server/node"
	"tributary/shard"
)

type source []node.Part

func (n source) Parts(context.Context) []node.Part { return n }
func (n source) Traffic() node.Traffic {
	return node.Traffic{In: 1, Out: 2, SavedIn: 3, SavedOut: 4, Dropped: new(uint64)}
}

// crowded is a federated job of thousands of clients, whose names are as strange as names
// may be, with several shards on the node.
func crowded(name string) node.Part {
	s := &watch.Status{Job: name, State: watch.Running, Step: 7, Loss: 0.5, Accuracy: 0.9, WaitingFor: &watch.Wait{Kind: watch.ForWorker, Names: []string{"secret-worker"}, Seconds: 4}, Age: 1}
	for i := range 4000 {
		s.Workers = append(s.Workers, watch.Worker{Name: fmt.Sprint("secret-worker", i), Alive: i%2 == 0})
	}
	p := node.Part{Job: name, Status: s, Clients: metrics.Clients{Counted: 4000, Dropped: 30}}
	p.Rounds.N, p.Writes.N = 1, 1
	for k := range 5 {
		late := make([]float64, 4000)
		late[3], late[k+100] = float64(k), 1
		p.Shards = append(p.Shards, node.ShardStats{Shard: k, Stats: shard.Stats{Pushes: 10, Taken: 7, Duplicates: 1, Awaited: late}})
	}
	return p
}

func gather(t *testing.T, n source, now time.Time) map[string][]string {
	t.Helper()
	r := prometheus.NewPedanticRegistry() // it compares what comes with what was described
	r.MustRegister(&collector{func() Source { return n }, func() time.Time { return now }})
	all, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	if problems, err := testutil.GatherAndLint(r); err != nil || len(problems) > 0 {
		t.Errorf("%v, %v", problems, err)
	}
	series := map[string][]string{}
	for _, f := range all {
		for _, m := range f.Metric {
			job := ""
			for _, l := range m.Label {
				if l.GetName() == Label {
					job = l.GetValue()
				}
			}
			text := f.GetName() + m.String()
			series[job] = append(series[job], text)
			if h := m.GetHistogram(); h != nil { // as many as it has buckets, one without a bound, and the sum
				series[job] = append(series[job], make([]string, len(h.Bucket)+2)...)
			}
		}
	}
	return series
}

// A job has at most 150 series on a node, whatever it is like, none of which names a
// worker; they go five minutes after its end, unless it has halted.
func TestSeries(t *testing.T) {
	now := time.Now()
	old, older := crowded("old"), crowded("older")
	old.Ended, older.Ended = now.Add(-4*time.Minute), now.Add(-6*time.Minute)
	halted := crowded("halted")
	halted.Ended, halted.Status.State = now.Add(-24*time.Hour), watch.Halted
	series := gather(t, source{crowded("a"), crowded("b"), old, older, halted}, now)
	if jobs := slices.Sorted(maps.Keys(series)); !slices.Equal(jobs, []string{"", "a", "b", "halted", "old"}) {
		t.Errorf("series of %q", jobs)
	}
	if n := len(series["a"]); n > 150 || n < 100 {
		t.Errorf("%d series", n)
	}
	if text := strings.Join(series["a"], "\n"); strings.Contains(text, "secret") {
		t.Error("a label names a worker")
	}
}

// The series of a job with many tables stay within the same limit.
func TestEmbeddings(t *testing.T) {
	p := crowded("a")
	p.Rounds.N, p.Status.Embeddings = 0, &watch.Embeddings{Bytes: 30, Limit: 40, Used: 0.8} // A job with tables has no rounds.
	for i := range 100 {
		p.Status.Embeddings.Tables = append(p.Status.Embeddings.Tables, watch.Table{Name: fmt.Sprint("t", i), Rows: 2})
	}
	if n := len(gather(t, source{p}, time.Now())["a"]); n > 150 {
		t.Errorf("%d series", n)
	}
	w := httptest.NewRecorder()
	Handler(func() Source { return source{p} }).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	for _, want := range []string{`rows{job_name="a",table="t15"} 2`, `rows{job_name="a",table="(other)"} 168`,
		`bytes{job_name="a"} 30`, `limit_bytes{job_name="a"} 40`, `used_ratio{job_name="a"} 0.8`} {
		if !strings.Contains(w.Body.String(), "tributary_job_embedding_"+want+"\n") {
			t.Errorf("%s is missing", want)
		}
	}
}

func TestValues(t *testing.T) {
	w := httptest.NewRecorder()
	Handler(func() Source { return source{crowded("a")} }).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	for _, want := range []string{
		`tributary_job_state{job_name="a",state="running"} 1`, `tributary_job_state{job_name="a",state="halted"} 0`,
		`tributary_job_waiting_seconds{job_name="a",kind="worker"} 5`, `tributary_job_waiting_seconds{job_name="a",kind="server"} 0`,
		`tributary_rank_awaited_seconds_total{job_name="a",rank="3"} 4`, `tributary_rank_awaited_seconds_total{job_name="a",rank="other"} 5`,
		`tributary_pushes_total{job_name="a",result="applied"} 35`, `tributary_pushes_total{job_name="a",result="refused"} 10`,
		`tributary_round_clients_total{job_name="a",outcome="counted"} 4000`, `tributary_round_clients_total{job_name="a",outcome="dropped"} 30`,
		`tributary_received_bytes_total 1`, `tributary_saved_received_bytes_total 3`, `tributary_saved_sent_bytes_total 4`,
	} {
		if !strings.Contains(w.Body.String(), want+"\n") {
			t.Errorf("%s is missing", want)
		}
	}
	w = httptest.NewRecorder()
	Handler(func() Source { return nil }).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	if w.Code != 200 || strings.Contains(w.Body.String(), "tributary_") {
		t.Errorf("before the node is up: %d %s", w.Code, w.Body)
	}
}
