package client

import (
	"tributary/comm"
	"tributary/comm/wire"
)

// In a job that clips its gradient, a shard may send the probable parameters before the step has committed
// (docs/internals/protocol.md). Such a preview waits in the memory of its version, but the chunk counts as missing until
// the shard confirms it. So no application sees it, and it acknowledges no push.

// previewID identifies the preview of one chunk within a timeline and a version.
type previewID struct {
	epoch    uint64
	checksum uint32
}

// wantsPreviews reports whether pushes to shard k ask for previews.
func (c *core) wantsPreviews(k int) bool {
	return c.plan.PreviewNorm > 0 && c.cfg.OverTCP != nil && c.cfg.OverTCP(k)
}

// storePreview keeps the preview m in the memory of its version.
func (p *pulls) storePreview(m *wire.Message) {
	p.partial = true
	if p.plan.PreviewNorm == 0 || m.Tag != nil || !p.validChunk(m) || p.isTooRound(m) { // The server may overwrite shared memory.
		return
	}
	ci, v := int(m.Chunk), p.buffer(m)
	if v == nil || v.got[ci] || !p.fill(v, m) {
		return
	}
	if v.previews == nil {
		v.previews = map[int]previewID{}
	}
	v.previews[ci] = previewID{m.Epoch, m.CRC}
	v.since, v.wait = p.now, p.retryDelay()
}

// handleConfirm handles a shard's notice that some of its previews are the real parameters.
func (s *Session) handleConfirm(m *wire.Message) {
	if s.plan.PreviewNorm == 0 || !m.Sound() {
		return
	}
	for _, c := range wire.DecodeConfirmed(m.Tail) {
		if ci := int(c.Chunk); s.owns(m.Shard, ci) {
			s.pushes.markIncluded(m, ci)
			s.noteIfComplete(s.pulls.confirmChunk(m, ci, previewID{m.Epoch, c.Checksum}))
		}
	}
}

// confirmChunk counts chunk ci of the version that m names as received if it holds the preview id, and returns that
// version. Otherwise it schedules the chunk to be pulled, and returns nil.
func (p *pulls) confirmChunk(m *wire.Message, ci int, id previewID) *version {
	v := p.buffer(m)
	if v == nil || v.got[ci] {
		return nil
	}
	if held, ok := v.previews[ci]; !ok || held != id {
		v.lost(ci)
		return nil
	}
	p.stats.Confirmed++
	p.countChunk(v, ci)
	return v
}

// expectsPreviews reports whether the step on version v will probably have previews, because v came from some.
func (p *pulls) expectsPreviews(v uint64) bool {
	x := p.held(v)
	return x != nil && len(x.previews) > 0
}

// overTCP implements [SessionConfig.OverTCP].
func (w *Worker) overTCP(shard int) bool {
	router, ok := w.opts.Conn.(interface{ OverTCP(subject string) bool })
	return ok && router.OverTCP(comm.ShardSubject(w.opts.Job, shard, w.opts.Worker))
}
