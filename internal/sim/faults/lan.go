package faults

import "strconv"

// drawLAN lets the workers of most plans have a window for each server.
func (p *Plan) drawLAN(d *dice) { p.onLAN = d.chance(0.8) }

// lanServer lets each worker group the shards in its own way, or not at all. No such difference may block a step.
func (n *workerNode) lanServer(shard int) string {
	servers := (n.id + n.starts) % 3
	if !n.w.plan.onLAN || servers == 0 {
		return ""
	}
	return strconv.Itoa(shard % servers)
}
