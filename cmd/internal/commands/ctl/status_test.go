package ctl

import (
	"regexp"
	"strings"
	"testing"

	"tributary/internal/core/watch"
	"tributary/job"
)

func TestStatusShowsShardsOnlyWhenNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		verbose bool
		wait    *watch.Wait
		rows    string // the first word of every row
	}{
		"healthy":     {false, nil, "job progress checkpoint coordinator worker"},
		"slow worker": {false, &watch.Wait{Kind: watch.ForWorker, Names: []string{"w1"}, Text: "w1"}, "job progress waiting checkpoint coordinator worker"},
		"dead server": {false, &watch.Wait{Kind: watch.ForServer, Names: []string{"ps-2"}, Text: "ps-2"}, "job progress waiting checkpoint coordinator worker shard"},
		"verbose":     {true, nil, "job progress checkpoint coordinator decisions worker shard shard"},
	} {
		s := &watch.Status{Job: "j", State: watch.Running, Step: 3, Steps: 9, WaitingFor: c.wait, Workers: []watch.Worker{{Name: "w1", Alive: true}},
			Shards: []watch.Shard{{ID: 0, Node: "ps-1", Present: true}, {ID: 1, Node: "ps-2", Present: true}}}
		var out strings.Builder
		if err := (&StatusCmd{Verbose: c.verbose}).print(&out, s, &job.Record{Spec: job.Default()}, nil); err != nil {
			t.Fatal(err)
		}
		rows := strings.Join(regexp.MustCompile(`(?m)^\w+`).FindAllString(out.String(), -1), " ")
		if rows != c.rows || regexp.MustCompile(`\b(cut|authority|view|incarnation|epoch|timeline)\b`).MatchString(out.String()) {
			t.Errorf("%s: want the rows %q and no internal terms:\n%s", name, c.rows, &out)
		}
	}
}

// A move can wait for a long step. The status names it once, also if the job waits for the workers of that step.
func TestStatusShowsAPendingMove(t *testing.T) {
	const reason = "a further server takes shards"
	for _, wait := range []*watch.Wait{nil, {Kind: watch.ForWorker, Names: []string{"w1"}, Text: "w1", Seconds: 240}} {
		s := &watch.Status{Job: "j", State: watch.Running, Step: 3, Steps: 9, WaitingFor: wait, Moving: reason}
		var out strings.Builder
		if err := new(StatusCmd).print(&out, s, &job.Record{Spec: job.Default()}, nil); err != nil {
			t.Fatal(err)
		}
		if strings.Count(out.String(), reason) != 1 {
			t.Errorf("want the reason of the move once:\n%s", &out)
		}
	}
}
