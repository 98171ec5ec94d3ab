package plan

import (
	"fmt"

	"tributary/comm/wire"
	"tributary/internal/base/packed"
	"tributary/internal/core/protocol"
)

// workerBytes estimates the peak of the live data in one worker whose vectors have the format f. That includes the
// memory that the worker shares with its scripts.
func (p *Pipeline) workerBytes(f *packed.Format) int64 {
	s, servers := p.Spec, int64(p.Servers)
	params, vector := int64(bytesF32*p.Layout.P), int64(bytesF32*f.Words(p.Layout.P))
	versions := int64(protocol.Versions(p.Closing, s.Staleness, p.Rule.Spec()))
	ranks := int64((p.Ranks + s.Workers - 1) / max(1, s.Workers))
	// A worker has as many versions as a server, and by rank and role a gradient for
	// every step that may be under way.
	roles := int64(len(p.Rule.Spec().AllRoles()))
	if s.Encoding.Feedback() { // each rank's residual
		roles++
	}
	worker := (versions+ranks*roles*p.depth())*vector + p.exchangeBytes(ranks)
	if p.Network == nil { // A rank's large state stays until its step is applied, and is the source of the next one.
		worker += protocol.HeapBytes(ranks * (p.depth() + 1) * p.largeState)
	}
	if s.HasBundles() { // The mean of each whole bundle stays until it is applied.
		mean := (params + (servers-1)*vector) / servers // The buffer for the machine's own server has room for float32.
		worker += ranks / int64(s.Bundle) * roles * p.depth() * mean
	}
	if s.HasBundles() && p.launched { // A shared worker downloads the final model once for all its scripts.
		worker += vector
	}
	if s.HasSecureSum() { // The masked update stays until it is applied.
		worker += 2 * params
	}
	if p.Push != wire.F32 || p.Pull != wire.F32 || p.narrow > 0 { // float32 values leave and arrive in place
		worker += min(vector, inFlight)
	}
	return worker
}

// explainPacking returns a further line about the worker's memory, or "" if that cannot be packed.
func (p *Pipeline) explainPacking() string {
	if p.packing() == nil {
		return ""
	}
	return fmt.Sprintf("\nthe worker shares bfloat16 with its scripts; it takes %s if they need float32, as under fully_shard",
		Rounded(protocol.ProcessBytes(p.workerBytes(nil))))
}
