package shard

import (
	"fmt"
	"slices"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/internal/core/ledger"
)

// updates holds the updates that DiLoCo learners send for upcoming rounds, one per learner and fragment. An update
// stays until its round closes, even if its learner leaves. The updates that count are then staged as the ranks of an
// ordinary step.
type updates struct {
	*core
	in      *staging
	pending [][]*held // by fragment, in the order of arrival
	bytes   int64     // reserved for them
}

// held is one learner's update for one fragment, as far as it has arrived.
type held struct {
	by       ledger.Member   // the learner, with the first incarnation of its process
	chunks   []*wire.Message // of the fragment in this shard
	offer    []byte          // a [ledger.Offer]; only shard 0 gets it
	lacks    int             // number of messages still missing
	reported bool
}

// take stores and acknowledges a learner's Push or Journal message, or refuses it. It takes ownership of m.
func (u *updates) take(m *wire.Message) {
	u.stats.Pushes++
	u.stats.BytesIn += uint64(len(m.Tail))
	x, code, why := u.admit(m)
	if code != wire.OK {
		u.reject(m, code, why)
		m.Release()
		return
	}
	h := u.header(wire.Kept)
	h.Step, h.Run, h.Chunk = m.Step, m.Run, m.Chunk
	u.toWorker(m.Worker, h, nil)
	switch i := (int(m.Chunk) - u.cfg.Chunks.Lo) / len(u.pending); {
	case m.Kind == wire.Journal && x.offer == nil:
		x.offer = slices.Clone(m.Tail)
		m.Release()
	case m.Kind == wire.Push && x.chunks[i] == nil:
		x.chunks[i] = m
	default:
		u.stats.Duplicates++
		m.Release()
		return
	}
	u.stats.Taken++
	if x.lacks--; x.lacks == 0 {
		u.retry()
	}
}

// admit validates m and returns the pending update that it belongs to, creating one if the memory budget allows.
// Otherwise it returns an error code and an explanation.
func (u *updates) admit(m *wire.Message) (*held, wire.Code, string) {
	if code := u.current(&m.Header); code != wire.OK {
		return nil, code, ""
	}
	open := u.closer.FirstOpen()
	switch {
	case m.Step < open:
		return nil, wire.ErrLate, ""
	case m.Step-open >= u.phases:
		return nil, wire.ErrAhead, ""
	}
	by := ledger.Member{Worker: m.Worker, Incarnation: m.Run}
	x := u.find(m.Step, by)
	if x == nil && !slices.Contains(u.led.Ranks, ledger.Member{Worker: m.Worker, Incarnation: m.Incarnation}) {
		return nil, wire.ErrNotInView, ""
	}
	if code, why := u.check(m); code != wire.OK || x != nil {
		return x, code, why
	}
	chunks := (u.cfg.Chunks.Hi-1-u.cfg.FirstChunk(m.Step, u.cfg.Chunks.Lo))/len(u.pending) + 1
	x = &held{by: by, chunks: make([]*wire.Message, chunks), lacks: chunks}
	if u.cfg.ID == 0 {
		x.lacks++
	}
	// The further ahead an update is, the less of the budget it may fill. Updates for the open round are always
	// admitted, because shards that admitted different learners could not close it.
	ahead, q := m.Step-open, u.cfg.FragmentOf(m.Step)
	if ahead > 0 && u.bytes+u.size(x) > u.cfg.DiLoCo.Room/int64(u.phases)*int64(u.phases-ahead) {
		u.stats.NoRoom++
		return nil, wire.ErrBusy, "memory_budget has no room for updates to later rounds"
	}
	u.pending[q], u.bytes = append(u.pending[q], x), u.bytes+u.size(x)
	return x, wire.OK, ""
}

// check validates a chunk or journal of a learner's update, and returns [wire.OK] or an error code with an explanation.
func (u *updates) check(m *wire.Message) (wire.Code, string) {
	c, q := int(m.Chunk), u.cfg.FragmentOf(m.Step)
	switch {
	case m.Pulled != m.Step/u.phases:
		return wire.ErrGone, fmt.Sprintf("it is relative to version %d of fragment %d, want %d", m.Pulled, q, m.Step/u.phases)
	case m.Kind == wire.Journal && !m.Sound():
		return wire.ErrBadCRC, ""
	case m.Kind == wire.Journal && u.cfg.ID != 0:
		return wire.ErrBadShape, "journals are for shard 0"
	case m.Kind == wire.Journal:
		if _, err := ledger.DecodeOffer(m.Tail, u.cfg.Ranks); err != nil {
			return wire.ErrBadShape, err.Error()
		}
		return wire.OK, ""
	case c < u.cfg.Chunks.Lo || c >= u.cfg.Chunks.Hi || c%len(u.pending) != q || m.Role != role.Grad:
		return wire.ErrBadShape, fmt.Sprintf("chunk %d is not of fragment %d in shard %d", c, q, u.cfg.ID)
	}
	return u.in.check(m)
}

// reject refuses m and, if no retry can fix the error, also reports it to the coordinator.
func (u *updates) reject(m *wire.Message, code wire.Code, why string) {
	u.refuse(m, code, why)
	if why != "" && !code.Retry() {
		h := u.header(wire.Offered)
		h.Step, h.Worker, h.Run, h.Code, h.Text = m.Step, m.Worker, m.Run, code, why
		u.toCoord(h, nil)
	}
}

func (u *updates) size(x *held) int64 {
	return int64(len(x.chunks)) * int64(u.cfg.Push.Bytes(u.cfg.Layout.ChunkLen, nil))
}

func (u *updates) find(t uint64, by ledger.Member) *held {
	for _, x := range u.pending[u.cfg.FragmentOf(t)] {
		if x.by == by {
			return x
		}
	}
	return nil
}

// report notifies the coordinator of the complete updates for round t that it has not reported yet.
func (u *updates) report(t uint64) {
	for _, x := range u.pending[u.cfg.FragmentOf(t)] {
		if x.lacks == 0 && !x.reported {
			x.reported = true
			h := u.header(wire.Offered)
			h.Step, h.Worker, h.Run, h.CRC = t, x.by.Worker, x.by.Incarnation, wire.Checksum(x.offer)
			u.toCoord(h, x.offer)
		}
	}
}

// repeat reports the open round's complete updates to the coordinator again, in case a report was lost.
func (u *updates) repeat() {
	for _, x := range u.pending[u.cfg.FragmentOf(u.closer.FirstOpen())] {
		x.reported = false
	}
	u.retry()
}

// stage moves the update of members[i] into the staging table as rank i of step t, and drops the fragment's other
// updates.
func (u *updates) stage(t uint64, members []ledger.Member) {
	for rank, by := range members {
		x := u.find(t, by)
		if x == nil || x.lacks > 0 {
			u.stop(fmt.Sprintf("round %d closed with an update of %s that shard %d does not have", t, by.Worker, u.cfg.ID))
			return
		}
		for _, m := range x.chunks {
			m.Pulled = t // so that aggregation rules do not treat it as stale
			e := u.in.at(int(m.Chunk)-u.cfg.Chunks.Lo, t, rank, 0)
			*e = entry{msg: m, member: by, step: t}
			u.in.view(e)
		}
		clear(x.chunks)
		x.lacks = len(x.chunks)
	}
	u.drop(u.cfg.FragmentOf(t))
}

func (u *updates) drop(fragment int) {
	for _, x := range u.pending[fragment] {
		u.bytes -= u.size(x)
		for _, m := range x.chunks {
			if m != nil {
				m.Release()
			}
		}
	}
	u.pending[fragment] = nil
}
