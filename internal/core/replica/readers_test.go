package replica

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
	"tributary/optim"
	"tributary/shard"
)

// newWithReaders returns a pair whose backup serves its workers. near lists the workers on each server's machine.
func newWithReaders(t *testing.T, near map[string][]string, changes ...func(*Config)) *pair {
	p := newAggregating(t, append(changes, func(c *Config) {
		node := c.Self.Node
		c.Near = func(worker string) bool { return slices.Contains(near[node], worker) }
	})...)
	p.wait(200 * time.Millisecond)
	return p
}

// receivers describes where s has sent the messages of a kind about chunk 0, and forgets them.
func (s *side) receivers(kind wire.Kind) string {
	var to []string
	s.outs = slices.DeleteFunc(s.outs, func(o shard.Out) bool {
		switch {
		case o.H.Kind != kind || o.H.Chunk != 0:
		case o.Kind == shard.ToWorkers:
			to = append(to, fmt.Sprint("all but ", o.Except))
		default:
			to = append(to, o.Worker)
		}
		return o.H.Kind == kind
	})
	return fmt.Sprint(to)
}

// sends checks where both replicas have sent the messages of a kind about chunk 0.
func (p *pair) sends(kind wire.Kind, byPrimary, byBackup string) {
	p.t.Helper()
	if a, b := p.primary.receivers(kind), p.backup.receivers(kind); a != byPrimary || b != byBackup {
		p.t.Errorf("%s: the primary sends to %s and the backup to %s, want %s and %s", wire.Uses[kind].Name, a, b, byPrimary, byBackup)
	}
}

// pullAll lets every worker pull version 0 of chunk 0.
func (p *pair) pullAll(point optim.Point, probe uint8) {
	for rank := range workers {
		h := p.from(rank, wire.Pull, p.primary)
		h.Point, h.Probe = point, probe
		p.give(p.primary, h, nil)
	}
	p.settle()
}

// Parameters for training, and the notices that they were sent, come from the backup on a worker's machine.
func TestLocalReaders(t *testing.T) {
	p := newWithReaders(t, map[string][]string{"ps-1": {"a"}, "ps-2": {"b"}})
	p.pullAll(optim.Train, 0)
	p.sends(wire.Params, "[a c]", "[b]")
	p.pullAll(optim.Train, protocol.AskedFor)
	p.sends(wire.Sent, "[a c]", "[b]")
	p.pullAll(optim.Train, protocol.Broadcast)
	p.sends(wire.Sent, "[all but [b]]", "[b]")
	p.pullAll(optim.Eval, 0)
	p.sends(wire.Params, "[a b c]", "[]")
	p.pullAll(optim.Eval, protocol.AskedFor)
	p.sends(wire.Sent, "[a b c]", "[]")
	p.pushRanks(p.primary, 0, 0, 1, 2)
	p.sends(wire.Params, "[all but [b]]", "[b]")
	p.sends(wire.Ack, "[a b c]", "[]")
}

// The primary serves a worker that reads its memory too, and one that has left the backup's machine.
func TestReadersChange(t *testing.T) {
	near := map[string][]string{"ps-1": {"a"}, "ps-2": {"a", "b", "c"}}
	p := newWithReaders(t, near)
	p.pushRanks(p.primary, 0, 0, 1, 2)
	p.sends(wire.Params, "[all but [b c]]", "[b c]")
	near["ps-2"] = nil
	p.wait(200 * time.Millisecond)
	p.pushRanks(p.primary, 1, 0, 1, 2)
	p.sends(wire.Params, "[all but []]", "[]")
}

// The survivor of a failover serves all workers, also with the step that was waiting for its aggregate.
func TestSurvivorServesAllReaders(t *testing.T) {
	p := newWithReaders(t, map[string][]string{"ps-2": {"b"}})
	p.tamper = func(e *envelope) bool { return !isAggregate(e) }
	p.pushRanks(p.primary, 0, 0, 1, 2)
	p.failOver(p.backup)
	p.learn(p.primary)
	p.settle()
	p.sends(wire.Params, "[all but []]", "[]")

	p = newWithReaders(t, map[string][]string{"ps-2": {"b"}})
	p.failOver(p.primary)
	p.learn(p.backup)
	p.pushRanks(p.backup, 0, 0, 1, 2)
	p.sends(wire.Params, "[]", "[all but []]")
}

// A worker on the backup's machine gets no previews over the link, until the primary is left alone.
func TestLocalReadersGetNoPreviews(t *testing.T) {
	const norm = 1e6
	p := newWithReaders(t, map[string][]string{"ps-2": {"b"}}, func(c *Config) {
		c.Shard.Rule = must(optim.Clip(c.Shard.Rule, optim.ClipSpec{Norm: norm}))
		c.Shard.Closing.Sums, c.Shard.PreviewNorm = true, norm
	})
	step := uint64(0)
	train := func() {
		p.primary.outs, p.backup.outs = nil, nil
		for i := range 2 * len(workers) {
			p.offer(p.primary, i/2, step, i%2, func(h *wire.Header, _ []float32) { wire.PreviewRequest{Wanted: true}.Put(h) })
		}
		p.settle()
		step++
	}
	for range protocol.PreviewAfter + 1 {
		train()
	}
	p.sends(wire.Preview, "[a c]", "[]")
	p.sends(wire.Params, "[]", "[b]")
	p.failOver(p.backup)
	p.learn(p.primary)
	train()
	p.sends(wire.Preview, "[a b c]", "[]")
}
