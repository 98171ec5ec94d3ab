package node

import (
	"context"
	"slices"
	"time"

	"tributary/internal/server/ctl"
	"tributary/internal/server/host"
)

// An audit wakes a job that has ended, so that its servers compare their checkpoint files and replace lost copies. A
// server audits all such jobs soon after it starts, when another server disappears, and once a day. It also lists their
// folders every hour, which starts an audit only if a file was added or removed.
const (
	auditAfter   = time.Second
	auditEvery   = 24 * time.Hour
	relistEvery  = time.Hour
	auditsAtOnce = 32
)

// auditEnded periodically checks the checkpoint copies of the jobs that have ended, until ctx is done.
func (n *Node) auditEnded(ctx context.Context) {
	audit, relist := time.NewTimer(auditAfter), time.NewTicker(relistEvery)
	defer audit.Stop()
	defer relist.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-relist.C:
			for _, d := range n.hosts() {
				d.saved()
			}
			continue
		case <-audit.C:
		case <-n.peerGone:
		}
		var running []*hostDriver
		for _, d := range n.hosts() {
			for len(running) >= auditsAtOnce && ctl.Sleep(ctx, 100*time.Millisecond) {
				running = slices.DeleteFunc(running, func(d *hostDriver) bool { return !d.auditing() })
			}
			if d.call((*host.Host).Audit); d.auditing() {
				running = append(running, d)
			}
		}
		audit.Reset(auditEvery)
	}
}

func (d *hostDriver) auditing() (busy bool) {
	d.look(func(h *host.Host) { busy = h.Auditing() })
	return busy && d.ctx.Err() == nil
}

// hosts returns the host drivers of all jobs. Idle stopped or halted jobs come first, because they may have to replace
// a server and their audits do not count toward auditsAtOnce.
func (n *Node) hosts() (all []*hostDriver) {
	var others []*hostDriver
	for _, r := range n.runs() {
		if d := r.host.Load(); d != nil && d.resting.Load() {
			all = append(all, d)
		} else if d != nil {
			others = append(others, d)
		}
	}
	return append(all, others...)
}
