package federated

import (
	"tributary/comm/wire"
	"tributary/internal/core/protocol"
	"tributary/job/plan"
	"tributary/optim"
)

// travel simulates the lossy encoding of a push: it encodes and decodes a client's update x in place, so that x holds
// the values that a server would receive.
func travel(p *plan.Worker, x []float32, client int, step uint64, role optim.Role) {
	if p.Push == wire.F32 || p.Push == wire.Masked {
		return
	}
	var tail []byte
	for ci := range p.Layout.Chunks() {
		r := p.Layout.Chunk(ci)
		tail = protocol.AppendPush(tail[:0], p.Layout, ci, p.Push, x[r.Lo:r.Hi], p.How(client, step, role, r.Lo))
		protocol.DecodePush(x[r.Lo:r.Hi], p.Layout, ci, p.Push, tail, 0)
	}
}

// handedOut returns the parameters x as clients receive them, after encoding and decoding.
func handedOut(p *plan.Worker, x []float32) []float32 {
	if p.Pull == wire.F32 {
		return x
	}
	y := make([]float32, len(x))
	p.Pull.Decode(y, p.Pull.Append(nil, x, nil), len(x), 0)
	return y
}
