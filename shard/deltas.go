package shard

import (
	"cmp"
	"slices"

	"tributary/comm/wire"
	"tributary/shard/internal/model"
)

// deltas logs every update of a shard's chunks as a difference in bfloat16, and answers followers from these logs. It is
// nil unless the job has publish. Training never reads the logs, and they hold nothing about a follower.
type deltas struct {
	*core
	model  *model.Model
	logs   []deltaLog // by chunk
	codec  wire.DeltaCodec
	buffer []byte
	logged uint64 // bytes of all deltas of the timeline, including those that were dropped
}

// deltaLog holds the latest updates of one chunk, oldest first.
type deltaLog struct {
	base    wire.HeldChunk // the version that the first entry applies to
	entries []deltaEntry
	bytes   int
}

type deltaEntry struct {
	data []byte
	sum  uint32 // the checksum of the chunk after this update
}

// size returns the memory of the entry, including its place in a slice that has spare capacity.
func (e deltaEntry) size() int { return cap(e.data) + 64 }

func (s *Shard) newDeltas() *deltas {
	if !s.cfg.Publish {
		return nil
	}
	return &deltas{core: s.core, model: s.model, logs: make([]deltaLog, s.cfg.Chunks.Len())}
}

// record logs the update that chunk ci has just completed, and drops the oldest entries that exceed the log's limit.
func (s *deltas) record(ci int) {
	if s == nil || s.closer.Version(ci)%s.phases != 0 {
		return
	}
	v, l := s.closer.Version(ci), &s.logs[ci]
	old := s.model.Params(ci, v-s.phases)
	if !l.base.Exists {
		l.base = wire.HeldChunk{Exists: true, Version: v - s.phases, Checksum: wire.Checksum(wire.BF16.Append(nil, old, nil))}
	}
	var e deltaEntry
	s.buffer, e.sum = s.codec.Append(s.buffer[:0], old, s.model.Params(ci, v))
	e.data = slices.Clone(s.buffer)
	l.entries, l.bytes, s.logged = append(l.entries, e), l.bytes+e.size(), s.logged+uint64(len(e.data))
	for l.bytes > cmp.Or(s.cfg.LogBytes, 2*len(old)) {
		l.base.Version, l.base.Checksum, l.bytes = l.base.Version+s.phases, l.entries[0].sum, l.bytes-l.entries[0].size()
		l.entries[0], l.entries = deltaEntry{}, l.entries[1:]
	}
}

// bytes returns the memory of all logs.
func (s *deltas) bytes() (n uint64) {
	for i := 0; s != nil && i < len(s.logs); i++ {
		n += uint64(s.logs[i].bytes)
	}
	return n
}

// answerFollower answers an AskDelta. It ignores a request for a version that the chunk has not reached.
func (s *Shard) answerFollower(m *wire.Message) {
	ci, code := int(m.Chunk)-s.cfg.Chunks.Lo, s.current(&m.Header)
	switch {
	case code != wire.OK:
	case s.deltas == nil:
		code = wire.ErrForbidden
	case s.failure != "": // The failed update has overwritten the oldest version.
		code = wire.ErrHalted
	case m.Probe == 0 && (ci < 0 || ci >= s.cfg.Chunks.Len()):
		code = wire.ErrBadShape
	}
	h, payload := s.header(wire.Delta), []byte(nil)
	h.Chunk, h.Seq, h.Probe, h.Code, h.Known = m.Chunk, m.Seq, m.Probe, code, s.led.N
	switch {
	case code != wire.OK:
	case m.Probe != 0:
		lo, _ := s.closer.Versions()
		wire.LogStatus{Lowest: s.wholeUpdates(lo), Logged: s.deltas.logged}.Put(&h)
	case m.Step > s.closer.Version(ci):
		return
	default:
		var result wire.ChunkUpdate
		result, payload = s.deltas.read(ci, wire.HeldChunkOf(&m.Header), s.wholeUpdates(m.Step))
		result.Put(&h)
	}
	s.toWorker(m.Worker, h, payload)
}

// read returns the deltas that turn the held version of chunk ci into the target. If the log lacks them, it returns the
// whole chunk at the target, or else at the oldest version in memory, which all other chunks have reached as well.
func (s *deltas) read(ci int, held wire.HeldChunk, target uint64) (_ wire.ChunkUpdate, payload []byte) {
	if l := &s.logs[ci]; held.Exists && l.base.Exists && l.base.Version <= held.Version && held.Version < target {
		from, to, sum := (held.Version-l.base.Version)/s.phases, (target-l.base.Version)/s.phases, l.base.Checksum
		if from > 0 {
			sum = l.entries[from-1].sum
		}
		if sum == held.Checksum {
			for _, e := range l.entries[from:to] {
				payload = append(payload, e.data...)
			}
			return wire.ChunkUpdate{Version: target, Checksum: l.entries[to-1].sum}, payload
		}
	}
	newest := s.closer.Version(ci)
	v := s.wholeUpdates(newest)
	for v > target && s.model.Has(v-s.phases, newest) {
		v -= s.phases
	}
	payload = wire.BF16.Append(nil, s.model.Params(ci, v), nil)
	result := wire.ChunkUpdate{Version: v, Checksum: wire.Checksum(payload)}
	if held.Exists && held.Checksum == result.Checksum { // The follower has these values, as after a move.
		return result, nil
	}
	result.Whole = true
	return result, payload
}
