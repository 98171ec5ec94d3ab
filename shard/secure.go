package shard

import (
	"fmt"
	"slices"

	"tributary/comm/wire"
)

// In a job with a secure sum, sites push masked fixed-point words. The shard adds them to its running sums, in which
// the masks cancel once all sites are included. Each chunk ends with a masked zero that shows whether they did.

// checkMasked validates a masked push. Its values look random, so only its length and checksum can be wrong.
func (g *staging) checkMasked(m *wire.Message) (wire.Code, string) {
	n := g.cfg.Layout.Chunk(int(m.Chunk)).Len()
	switch {
	case int(m.Count) != n || len(m.Tail) != wire.Masked.Bytes(n, nil):
		return wire.ErrBadShape, fmt.Sprintf("chunk %d: %d numbers in %d bytes, want %d", m.Chunk, m.Count, len(m.Tail), n)
	case !m.Sound():
		return wire.ErrBadCRC, ""
	}
	return wire.OK, ""
}

// addMasked adds a masked payload to sum, the running sums of chunk ci.
func (g *staging) addMasked(ci int, sum []int64, payload []byte) {
	if g.acc.checks == nil {
		g.acc.checks = make([]int64, len(g.table))
	}
	g.acc.checks[ci] += wire.AddMasked(sum, payload)
}

// haltsMasked halts the shard if the running sums of step t still contain masks, and reports whether it did.
func (s *Shard) haltsMasked(t uint64) bool {
	if !slices.ContainsFunc(s.in.acc.checks, func(sum int64) bool { return sum != 0 }) {
		return false
	}
	s.stop(fmt.Sprintf("round %d is not applied, because the masks of secure_sum do not cancel: "+
		"the sites did not all get the same job, model and keys; resume the job and restart them", t+1))
	return true
}
