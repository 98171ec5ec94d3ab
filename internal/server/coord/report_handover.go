package coord

import (
	"fmt"
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
)

// lacking returns the nodes whose replicas of shard k wait for the copy of a handover.
func (rp *reporter) lacking(k int) []string {
	return nodesOf(slices.DeleteFunc(rp.led.Pair(k), func(o ledger.Server) bool { return rp.placement.hasState(k, o) }))
}

// isStillAlone reports whether only one server has the state of shard k, although a handover has named a second one.
func (rp *reporter) isStillAlone(k int) bool {
	return rp.lacking(k) != nil && len(rp.led.LastHandover.From.Pair(k)) == 1
}

// forHandover returns a wait for the servers that have not received their copies in a handover, or nil.
func (rp *reporter) forHandover(now time.Duration) *watch.Wait {
	var shards []int
	var sources, targets []string
	for _, k := range rp.shards.restarting() {
		if nodes := rp.lacking(k); nodes != nil {
			shards = append(shards, k)
			targets = append(targets, nodes...)
			sources = append(sources, nodesOf(rp.led.LastHandover.From.Pair(k))...)
		}
	}
	waited := now - max(rp.placement.handedOverAt, rp.started)
	if shards == nil || waited < quietAfter {
		return nil
	}
	slices.Sort(sources)
	slices.Sort(targets)
	w := &watch.Wait{Kind: watch.ForServer, Names: slices.Compact(targets), Seconds: waited.Seconds()}
	w.Text = fmt.Sprintf("the handover of %s from %s to %s", describeShards(shards), watch.List(slices.Compact(sources)), watch.List(w.Names))
	w.Hint = "The workers compute meanwhile. If all servers that have the state of a shard fail, the job returns to its latest checkpoint."
	return w
}

// emitHandover adds the event for the handover that has just been applied.
func (rp *reporter) emitHandover() {
	h := rp.led.LastHandover
	rp.emit(watch.Moved, h.Step, "new replicas take over %s between two %ss", describeShards(h.Shards), rp.unit())
}
