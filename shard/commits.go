package shard

import (
	"slices"

	"tributary/comm/wire"
	"tributary/protocol"
	"tributary/shard/model"
)

// commits sends learners the results of rounds.
type commits struct {
	*core
	model   *model.Model
	chunks  []committed
	scratch []float32
}

// committed is what commits keeps for a chunk.
type committed struct {
	tails   [protocol.KeptCommits][]byte // the last differences, by the version that they made
	waiting []string                     // learners that have asked for the next one
}

func (c *commits) version(ci int) uint64 {
	return c.cfg.VersionAt((c.cfg.Chunks.Lo+ci)%c.cfg.Closing.Fragments, c.closer.Version(ci))
}

// publish makes the commit of round t, which was just applied.
func (c *commits) publish(t uint64) {
	for chunk := c.cfg.FirstChunk(t, c.cfg.Chunks.Lo); chunk < c.cfg.Chunks.Hi; chunk += c.cfg.Closing.Fragments {
		ci := chunk - c.cfg.Chunks.Lo
		x, v := &c.chunks[ci], c.version(ci)
		if c.cfg.Pull != wire.F32 {
			tail := &x.tails[v%protocol.KeptCommits]
			*tail = c.cfg.AppendCommit((*tail)[:0], chunk, t, c.model.Params(ci, 0), c.model.Shared(ci), c.scratch)
		}
		for _, learner := range x.waiting {
			c.send(learner, ci, v)
		}
		x.waiting = nil
	}
}

// asked answers AskCommit, now or after the next round of the chunk.
func (c *commits) asked(m *wire.Message) {
	c.stats.Pulls++
	ci := int(m.Chunk) - c.cfg.Chunks.Lo
	switch code := c.current(&m.Header); {
	case code != wire.OK:
		c.refuse(m, code, "")
	case c.failure != "":
		c.refuse(m, wire.ErrHalted, c.failure)
	case ci < 0 || ci >= len(c.chunks):
		c.refuse(m, wire.ErrBadShape, "")
	case m.Step <= c.version(ci):
		c.send(m.Worker, ci, m.Step)
	default:
		if x := &c.chunks[ci]; len(x.waiting) < maxParked && !slices.Contains(x.waiting, m.Worker) {
			x.waiting = append(x.waiting, m.Worker)
		}
	}
}

// send sends the difference that made version v of a chunk or, without that, the newest shared copy.
func (c *commits) send(learner string, ci int, v uint64) {
	newest, e, tail := c.version(ci), c.cfg.Pull, c.chunks[ci].tails[v%protocol.KeptCommits]
	if v == 0 || newest-v >= protocol.KeptCommits || tail == nil {
		v, e, tail = newest, wire.F32, wire.Bytes32(c.model.Shared(ci))
	}
	h := c.header(wire.Commit)
	h.Chunk, h.Step, h.Encoding, h.CRC = uint32(c.cfg.Chunks.Lo+ci), v, e, wire.Checksum(tail)
	c.toWorker(learner, h, tail)
}
