package plan

import (
	"fmt"

	"tributary/internal/core/protocol"
	"tributary/job"
)

const bytesBF16 = 2

// planNativePushes finds the narrow chunks of a job with the encoding native. Pulls stay float32 so far.
func (p *Pipeline) planNativePushes(r *job.Record) error {
	if err := checkRounding(r); err != nil {
		return err
	}
	if !p.Spec.Encoding.IsNative() {
		return nil
	}
	previous := -1
	for _, i := range r.BFloat16 {
		if i <= previous || i >= len(p.Layout.Tensors) || p.Layout.Tensors[i].Buffer {
			return fmt.Errorf("%w: bfloat16 names tensor %d, which is out of order or not a parameter", job.ErrRecord, i)
		}
		previous = i
	}
	p.Native = protocol.NewNative(p.Layout, r.BFloat16)
	p.Native.Pushes = p.Spec.Encoding.Push == job.Native
	p.Native.Pulls = false
	p.Native.Aggregates = p.Spec.RoundAggregate && p.Spec.CanRoundAggregate()
	for ci := range p.Layout.Chunks() {
		if chunk := p.Layout.Chunk(ci); p.Native.Covers(chunk) {
			p.narrow += int64(chunk.Len())
		}
	}
	return nil
}

// checkRounding refuses a round_aggregate that has no effect. Validation cannot do so, because a launcher may still choose
// the encoding. A job that began with rounding may change its encoding, which ends the rounding.
func checkRounding(r *job.Record) error {
	if !r.Spec.RoundAggregate || r.Spec.CanRoundAggregate() || r.Began != nil && r.Began.RoundAggregate {
		return nil
	}
	return job.Problems{{Path: "round_aggregate", Text: fmt.Sprintf("needs the encoding native and an optimizer other than external, "+
		"and the job has %s and %s: want false", r.Spec.Encoding.Push, r.Spec.Optimizer.Rule)}}
}

// planNativePulls lets workers pull narrow chunks as bfloat16 if the rounded copies fit the memory budget beside all
// else. The workers' models get the same bits either way.
func (p *Pipeline) planNativePulls() {
	if p.Spec.Encoding.Pull != job.Native || p.narrow == 0 {
		return
	}
	p.Native.Pulls = true
	m := p.memoryOf()
	if p.Rule.Spec().External { // Only the workers know the size of their optimizer's state. This assumes Adam's.
		m.States = product(p.stateCopies(), int64(p.Layout.P/p.Ranks), 2*bytesBF16)
	}
	p.Native.Pulls = m.Sum() <= int64(p.Spec.MemoryBudget)
}

// savedBytes returns by how much the encoding native shortens one push and one pull of the whole model.
func (p *Pipeline) savedBytes() (push, pull int64) {
	saved := p.narrow * (bytesF32 - bytesBF16)
	if p.Native.Pushes {
		push = saved
	}
	if p.Native.Pulls {
		pull = saved
	}
	return push, pull
}

// streamedBytes returns the size of a step's aggregates on their way to the backups.
func (p *Pipeline) streamedBytes() int64 {
	whole := p.aggregateBytes(p.Layout.P)
	if !p.Native.Aggregates {
		return whole
	}
	saved, _ := p.savedBytes()
	return whole - saved
}

// explainNative returns further lines about the job's encodings, or "" if neither is native.
func (p *Pipeline) explainNative() string {
	if !p.Spec.Encoding.IsNative() {
		return ""
	}
	if p.narrow == 0 {
		return "\nall chunks travel in f32, because no script has named enough bfloat16 parameters to fill one"
	}
	text := fmt.Sprintf("\n%d of the %d parameters are in chunks that hold only bfloat16", p.narrow, p.Layout.P)
	if p.narrow < int64(p.Layout.P) {
		text += "; the others travel in f32"
	}
	if p.Spec.Encoding.Pull == job.Native && !p.Native.Pulls {
		text += "\nall parameters are pulled in f32, because their rounded copies do not fit memory_budget"
	}
	return text
}
