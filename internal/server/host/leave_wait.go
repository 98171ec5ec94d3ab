package host

import (
	"slices"
	"time"

	"tributary/internal/server/roster"
)

// A server that exits waits for its job as long as checkpoint files are written or copied. These are the longest pauses.
const (
	unsavedPatience = 5 * time.Minute  // Committed steps would be lost.
	savedPatience   = 30 * time.Second // A checkpoint or another replica has all steps.
)

// departure holds the times of a server's exit.
type departure struct {
	lostAt  time.Duration // when the machine will be lost; 0: unknown
	movedAt time.Duration // when the move last made progress
}

// SetNotice says when the server's machine will be lost. The job then finishes its step before it moves, if the time
// allows that. Call it before [Host.Leave].
func (h *Host) SetNotice(lostAt time.Duration) { h.lostAt = max(lostAt, 1) }

// noticeLeft returns [roster.Beat.Notice].
func (h *Host) noticeLeft() time.Duration {
	if h.lostAt == 0 {
		return 0
	}
	return max(h.lostAt-h.now, 1)
}

// BytesMoved tells the host that a piece of a checkpoint file has been written or copied.
func (h *Host) BytesMoved(now time.Duration) {
	if h.flags&roster.Exits != 0 && !h.hasUnfitReplica() {
		h.movedAt = now
	}
}

// observeMove notes the progress in another server's heartbeat, which the roster does not have yet.
func (h *Host) observeMove(b *roster.Beat) {
	if was := h.servers.Get(b.Node); b.Is(roster.Copying) || was != nil && len(b.Files) > len(was.Files) {
		h.BytesMoved(h.now)
	}
}

// hasUnfitReplica reports whether an unfit server holds a shard. The same files may then be begun again for ever.
func (h *Host) hasUnfitReplica() bool {
	return slices.ContainsFunc(h.servers.All(), func(s *roster.Server) bool { return s.Is(roster.Unfit) && h.Placement().Has(s.Node) })
}

// LosesSteps reports whether the job would roll back if the server exited now. Its shards have reached the given step.
func (h *Host) LosesSteps(reached uint64) bool {
	if !h.owns() || h.led.Finished || h.led.Halted || h.led.AtStop() || reached <= h.led.SavedSteps() {
		return false
	}
	others := h.others()
	return slices.ContainsFunc(h.Shards(), func(k int) bool {
		backup, _ := h.led.Backup(k)
		return !slices.Contains(others, h.led.Owner(k).Node) && !slices.Contains(others, backup.Node)
	})
}

// MoveStalled reports whether a server that exits should stop waiting for [Host.Holds]; see [Host.LosesSteps].
func (h *Host) MoveStalled(reached uint64) bool {
	if h.LosesSteps(reached) {
		return h.now-h.movedAt > unsavedPatience
	}
	return h.now-h.movedAt > savedPatience
}
