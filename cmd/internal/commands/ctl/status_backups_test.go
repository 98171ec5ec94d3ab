package ctl

import (
	"encoding/json"
	"strings"
	"testing"

	"tributary/cluster/gossip"
	"tributary/cmd/internal/frontend/follow"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/job"
)

func TestStatusShowsBackups(t *testing.T) {
	s := watch.Status{Job: "j", State: watch.Running, Timeline: 1, Replicas: 2, Failovers: 2, StreamRefused: 7,
		LastFailover:  &watch.Failover{Step: 40, Seconds: 1.23, Text: "ps-2 was silent for 1s"},
		WithoutBackup: []int{1}, NoBackup: "no second server is available",
		OneCopy: "ps-3 is full", // This warning must not hide the one about backups.
		Shards:  []watch.Shard{{ID: 0, Node: "ps-1", Backup: "ps-3", Present: true}, {ID: 1, Node: "ps-3", Present: true}},
		Nodes:   []watch.Node{{Name: "ps-1", Shards: []int{0}}, {Name: "ps-3", Shards: []int{1}, Backups: []int{0}}}}
	var out strings.Builder
	if err := (&StatusCmd{Verbose: true}).print(&out, &s, &job.Record{Spec: job.Default()}, nil); err != nil {
		t.Fatal(err)
	}
	text := strings.Join(strings.Fields(out.String()), " ")
	for _, want := range []string{"backups [0] on ps-3, none for [1]", "trouble Shard 1 has no backup: no second server is available", "shard 0 ps-1, backup on ps-3,",
		"failovers 2; the last was at step 40 and took 1.2 s: ps-2 was silent for 1s", "refused for their sender or term: 7;"} {
		if strings.Count(text, want) != 1 {
			t.Errorf("want %q once in:\n%s", want, &out)
		}
	}
	b, err := json.Marshal(StatusJSON{Status: s})
	if err != nil || !strings.Contains(string(b), `"failovers":2`) || !strings.Contains(string(b), `"node":"ps-1","backup":"ps-3"`) {
		t.Errorf("JSON %s, %v", b, err)
	}
}

func TestNodesListsBackups(t *testing.T) {
	a, b := ledger.Server{Node: "ps-1"}, ledger.Server{Node: "ps-2"}
	j := follow.PlacedJob{Record: &job.Record{Name: "j", Owners: []string{"ps-1", "ps-1"}}, Now: ledger.PlaceWithBackups([]ledger.Server{a, a}, []ledger.Server{b, b})}
	l := hosted(gossip.Node{Name: "ps-2"}, []follow.PlacedJob{j})
	if got, want := l.hosts(), "backups for 2 shards of j"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
