package prom

import (
	"tributary/internal/core/watch"
	"tributary/internal/server/node"
)

// backups exports what the coordinator knows about a job's backups, if the job has or had any.
func (s *sink) backups(j *watch.Status) {
	if j.Replicas < 2 && j.Failovers == 0 {
		return
	}
	s.put(failovers, float64(j.Failovers))
	s.put(handovers, float64(j.Handovers))
	s.put(withoutBackup, float64(len(j.WithoutBackup)))
	if f := j.LastFailover; f != nil {
		s.put(lastFailover, f.Seconds, f.Cause)
	}
}

// streams exports the counters of this node's replicas, summed over its shards. It exports nothing if no shard started
// with a backup.
func (s *sink) streams(all []node.ShardStats) {
	var replicas, backups, bytes, refused, damaged, resent uint64
	for _, x := range all {
		if x.Stream == nil {
			continue
		}
		if replicas++; x.Backup {
			backups++
		}
		bytes += x.Stream.Bytes
		refused += x.Stream.Refused
		damaged += x.Stream.Damaged
		resent += x.Stream.Resent
	}
	if replicas == 0 {
		return
	}
	s.put(backupShards, float64(backups))
	s.put(streamBytes, float64(bytes))
	s.put(streamErrors, float64(refused), "refused")
	s.put(streamErrors, float64(damaged), "damaged")
	s.put(streamErrors, float64(resent), "resent")
}
