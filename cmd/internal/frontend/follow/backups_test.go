package follow

import (
	"strings"
	"testing"

	"tributary/internal/core/watch"
)

// A followed job reports each failover, repair and rollback in one line, however often it is polled.
func TestProgressReportsBackups(t *testing.T) {
	const (
		failover = "failover at step 40: ps-2 was silent for 1s; no step is repeated"
		awaited  = "new backups start when ps-2 is back"
		repair   = "repair at step 50: every shard has a backup again\n"
	)
	healthy := watch.Status{State: watch.Running, Replicas: 2, Timeline: 1, Decisions: 3, Shards: make([]watch.Shard, 3)}
	failed := healthy
	failed.Failovers, failed.LastFailover = 1, &watch.Failover{Step: 40, Text: "ps-2 was silent for 1s"}
	repaired := failed
	repaired.Timeline, repaired.Checkpoint = 2, 50
	failed.WithoutBackup, failed.NoBackup = []int{1, 2}, awaited
	alone, moving, rolledBack := failed, failed, repaired
	alone.NoBackup = "no second server is available"
	moving.NoBackup, moving.Moving = watch.Repairing, watch.Repairing
	rolledBack.Rollbacks = 1
	newCoordinator := watch.Status{State: watch.Waiting, Replicas: 2}

	first := failover + ". 2 of 3 shards have no backup: " + awaited + "\n"
	for name, c := range map[string]struct {
		polls []watch.Status
		want  string
	}{
		"failover and repair":    {[]watch.Status{healthy, newCoordinator, failed, moving, repaired}, first + repair},
		"both between two polls": {[]watch.Status{healthy, repaired}, failover + "\n" + repair},
		"no room for a repair":   {[]watch.Status{healthy, failed, alone}, first + "2 of 3 shards have no backup: no second server is available\n"},
		"second failure":         {[]watch.Status{healthy, failed, rolledBack}, first + "rollback to the checkpoint at step 50: no backup could take over\n"},
		"followed afterwards":    {[]watch.Status{newCoordinator, repaired}, ""},
	} {
		var out strings.Builder
		p := &Progress{out: &out}
		for _, s := range c.polls {
			p.Status(&s)
			p.Status(&s)
		}
		if out.String() != c.want {
			t.Errorf("%s:\n%swant\n%s", name, &out, c.want)
		}
	}
}
