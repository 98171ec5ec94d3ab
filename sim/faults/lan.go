package faults

import "strconv"

// firstSeedOnLAN is the first seed whose workers may have a window for each server. Tests depend on the exact runs of
// lower seeds.
const firstSeedOnLAN = 1500

// lanServer lets each worker group the shards in its own way, or not at all. No such difference may block a step.
func (n *workerNode) lanServer(shard int) string {
	servers := (n.id + n.starts) % 3
	if !n.w.plan.onLAN || servers == 0 {
		return ""
	}
	return strconv.Itoa(shard % servers)
}
