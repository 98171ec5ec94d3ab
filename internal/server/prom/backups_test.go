package prom

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"tributary/internal/core/replica"
	"tributary/internal/core/watch"
	"tributary/internal/server/node"
)

func TestBackups(t *testing.T) {
	p := crowded("a")
	p.Status.Replicas, p.Status.Failovers, p.Status.WithoutBackup = 2, 3, []int{1, 4}
	p.Status.LastFailover = &watch.Failover{Node: "ps-2", Cause: "silent", Seconds: 1.25}
	for k := range 3 {
		p.Shards[k].Backup, p.Shards[k].Stream = k > 0, &node.StreamStats{Stats: replica.Stats{Bytes: 100, Refused: 1, Damaged: 2, Resent: 3}}
	}
	w := httptest.NewRecorder()
	Handler(func() Source { return source{p, crowded("plain")} }).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	for _, want := range []string{
		`tributary_job_failovers_total{job_name="a"} 3`, `tributary_job_last_failover_seconds{cause="silent",job_name="a"} 1.25`,
		`tributary_job_shards_without_backup{job_name="a"} 2`, `tributary_backup_shards{job_name="a"} 2`, `tributary_stream_bytes_total{job_name="a"} 300`,
		`tributary_stream_errors_total{job_name="a",kind="refused"} 3`, `tributary_stream_errors_total{job_name="a",kind="damaged"} 6`,
		`tributary_stream_errors_total{job_name="a",kind="resent"} 9`,
	} {
		if !strings.Contains(w.Body.String(), want+"\n") {
			t.Errorf("%s is missing", want)
		}
	}
	series := gather(t, source{p, crowded("plain")}, time.Now())
	if with, without := len(series["a"]), len(series["plain"]); with > 150 || with != without+9 {
		t.Errorf("a job has %d series with backups and %d without, want 9 more and at most 150", with, without)
	}
}
