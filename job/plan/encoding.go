package plan

import (
	"cmp"
	"fmt"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
	"tributary/job"
)

// encoding returns the wire encoding for a name from a validated job file. For native, that is the encoding of the
// chunks that are not narrow.
func encoding(name job.EncodingName) wire.Encoding {
	if name == job.Native {
		return wire.F32
	}
	e, _ := wire.EncodingNamed(string(name))
	return e
}

// how returns the job's parameters for encoding pushes, such as the fraction that top-k keeps. It sets no random key.
func (p *Pipeline) how() *wire.How {
	how := &wire.How{Keep: cmp.Or(p.Spec.Encoding.Keep, job.DefaultKeep)}
	if n, _ := p.Spec.Directions(); n > 0 {
		how.Sum.Weights = make([]float32, n)
	}
	return how
}

// StepBytes returns the bytes that one rank pushes in a step, over all roles, and the bytes of parameters that one
// worker pulls.
func (p *Pipeline) StepBytes() (push, pull int64) {
	last := p.Layout.Chunk(p.Layout.Chunks() - 1).Len()
	push = int64(p.Layout.Chunks()-1)*p.chunkBytes() + int64(pushEncoding(p.Spec).Bytes(last, p.how())*len(p.Rule.Spec().AllRoles()))
	pull = int64(encoding(p.Spec.Encoding.Pull).Bytes(p.Layout.P, p.how()))
	savedPush, savedPull := p.savedBytes()
	return push - savedPush, pull - savedPull
}

// besideBytes returns the most bytes that a push of one chunk carries in addition to its encoded gradient: the values
// of buffers and, before a checkpoint, the error-feedback residual.
func (p *Pipeline) besideBytes() (most int64) {
	roles := int64(len(p.Rule.Spec().AllRoles()))
	for ci := range p.Layout.Chunks() {
		most = max(most, roles*int64(protocol.BufferBytes(p.Layout, ci, pushEncoding(p.Spec))))
	}
	if p.Spec.Encoding.Feedback() {
		most += int64(p.Layout.ChunkLen) * bytesF32
	}
	return most
}

// encodings describes, for [Pipeline.Explain], the encodings of pushes and pulls, their sizes and their effect on the
// result.
func (p *Pipeline) encodings() string {
	e := p.Spec.Encoding
	what := map[job.EncodingName]string{
		job.F32:    "as computed",
		job.Native: "as computed, in the type of each parameter",
		job.BF16:   "rounded to 8 bits, in the range of float32",
		job.F16:    "rounded to 11 bits; more than 65504 is refused, and what is below 6e-8 becomes 0",
		job.Int8:   "unbiased stochastic rounding to 255 levels, in blocks of 256; bitwise identical for the same seed",
		job.Int4:   "unbiased stochastic rounding to 15 levels, in blocks of 64; bitwise identical for the same seed",
		job.TopK:   fmt.Sprintf("the %.4g %% of greatest magnitude in each chunk; a worker adds the rest to its next push", 100*p.how().Keep),
		job.Seeds:  fmt.Sprintf("the weights of %d random directions, which servers draw themselves", len(p.how().Sum.Weights)),
		job.Sign:   "signs, and the mean magnitude of each 256 elements; a worker adds the residual to its next push",
	}
	if p.SecureSum != nil {
		e.Push = "masked fixed point"
		what[e.Push] = fmt.Sprintf("with secure_sum, servers see only the sum over all %d sites", len(p.SecureSum.Sites))
	}
	push, pull := p.StepBytes()
	s := fmt.Sprintf("pushed in %s, %s per rank and step: %s\npulled in %s, %s per worker and step", e.Push, Rounded(push), what[e.Push], e.Pull, Rounded(pull))
	if p.Pull != wire.F32 || p.Native.Pulls {
		s += ": rounded copies; servers keep, update and export float32"
	}
	s += p.explainNative()
	if p.Spec.HasBundles() {
		s += fmt.Sprintf("\na worker that serves a whole bundle of %d ranks pushes only their mean", p.Bundle)
		if e.Push == job.Native {
			s += ", which is rounded for bfloat16 parameters"
		} else if e.Push != job.F32 {
			s += "; only means are rounded, and the ranks of a divided bundle travel in f32"
		}
	}
	if p.BundleParts > 1 {
		s += fmt.Sprintf("\na bundle is summed in %d parts, and each part of a divided bundle travels as one mean in f32", p.BundleParts)
	}
	if p.Native.Aggregates {
		s += "\nthe aggregate of all ranks is rounded for bfloat16 parameters, before any clipping"
	}
	if e.Feedback() {
		s += fmt.Sprintf("\neach rank's residual, %s, goes to the servers with the step before each checkpoint", Rounded(int64(bytesF32*p.Layout.P)))
	}
	return s
}
