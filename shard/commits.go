package shard

import (
	"slices"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
	"tributary/shard/internal/model"
)

// commits sends DiLoCo learners the parameter changes that each round produces.
type commits struct {
	*core
	model   *model.Model
	chunks  []committed
	scratch []float32
}

// committed holds a chunk's recent commits and the learners that wait for its next one.
type committed struct {
	payloads [protocol.KeptCommits][]byte // recent encoded differences, indexed by the version they produced
	waiting  []string                     // learners that have requested the next commit
}

func (c *commits) version(ci int) uint64 {
	return c.cfg.VersionAt((c.cfg.Chunks.Lo+ci)%c.cfg.Closing.Fragments, c.closer.Version(ci))
}

// publish encodes the parameter changes of round t, which was just applied, and sends them to the waiting learners.
func (c *commits) publish(t uint64) {
	for chunk := c.cfg.FirstChunk(t, c.cfg.Chunks.Lo); chunk < c.cfg.Chunks.Hi; chunk += c.cfg.Closing.Fragments {
		ci := chunk - c.cfg.Chunks.Lo
		x, v := &c.chunks[ci], c.version(ci)
		if c.cfg.Pull != wire.F32 {
			payload := &x.payloads[v%protocol.KeptCommits]
			*payload = c.cfg.AppendCommit((*payload)[:0], chunk, t, c.model.Params(ci, 0), c.model.Shared(ci), c.scratch)
		}
		for _, learner := range x.waiting {
			c.send(learner, ci, v)
		}
		x.waiting = nil
	}
}

// asked handles a learner's AskCommit request. It replies at once if the requested version exists, and otherwise after
// the chunk's next round.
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

// send sends a learner the difference that produced version v of chunk ci. If that difference is not available, it
// sends the chunk's latest shared parameters instead.
func (c *commits) send(learner string, ci int, v uint64) {
	newest, e, payload := c.version(ci), c.cfg.Pull, c.chunks[ci].payloads[v%protocol.KeptCommits]
	if v == 0 || newest-v >= protocol.KeptCommits || payload == nil {
		v, e, payload = newest, wire.F32, wire.Bytes32(c.model.Shared(ci))
	}
	h := c.header(wire.Commit)
	h.Chunk, h.Step, h.Encoding, h.CRC = uint32(c.cfg.Chunks.Lo+ci), v, e, wire.Checksum(payload)
	c.toWorker(learner, h, payload)
}
