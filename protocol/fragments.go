package protocol

import (
	"iter"

	"tributary/comm/wire"
	"tributary/internal/rng"
	"tributary/internal/vec"
	"tributary/layout"
	"tributary/round"
)

// In a job with P fragments, round t updates fragment t mod P: every P-th chunk from that one on.
// The version of a fragment is the number of its commits. Servers and learners hold the same bits
// of a shared copy of the parameters. This file has all arithmetic on that copy, chunk by chunk.

// DiLoCo are the terms of a job with fragments, beside their number in [Terms.Closing].
type DiLoCo struct {
	Every uint64 // inner steps between two commits of a parameter
	Align string
	Mix   float64
	Room  int64 // bytes of updates up to which a shard accepts early ones
}

// KeptCommits is the number of a chunk's last commits that a shard keeps. A learner that lacks more
// gets the shared copy.
const KeptCommits = 3

// FragmentOf is the fragment that a round updates.
func (t *Terms) FragmentOf(round uint64) int { return int(round % uint64(t.Closing.Fragments)) }

// VersionAt is the version that a fragment has when so many rounds are committed.
func (t *Terms) VersionAt(fragment int, rounds uint64) uint64 {
	p := uint64(t.Closing.Fragments)
	return (rounds + p - 1 - uint64(fragment)) / p
}

// FirstChunk is the first chunk from lo on that a step updates, in any job.
func (t *Terms) FirstChunk(step uint64, lo int) int {
	p := t.Closing.Fragments
	if p == 0 {
		return lo
	}
	return lo + (t.FragmentOf(step)-lo%p+p)%p
}

// ChunksOf yields the chunks of a fragment, with their parameters.
func (t *Terms) ChunksOf(fragment int) iter.Seq2[int, layout.Range] {
	return func(yield func(int, layout.Range) bool) {
		for c := fragment; c < t.Layout.Chunks() && yield(c, t.Layout.Chunk(c)); c += t.Closing.Fragments {
		}
	}
}

// FragmentBytes is the size of a fragment in an encoding, without headers.
func (t *Terms) FragmentBytes(fragment int, e wire.Encoding) (n int) {
	for c, r := range t.ChunksOf(fragment) {
		n += e.Bytes(r.Len(), nil) + BesideBytes(t.Layout, c, e)
	}
	return n
}

// UpdateWeight is the weight of an update: tokens²/steps.
func UpdateWeight(tokens, steps uint64) float64 {
	return float64(tokens) * float64(tokens) / float64(max(steps, 1))
}

// EncodeUpdate returns a chunk of the update of a learner's process for a round: the outer gradient
// shared − x, and the values of buffers. It writes into sent what the servers will take x for. bad
// is the first number that is not finite, or −1.
func (t *Terms) EncodeUpdate(chunk int, round, run uint64, x, shared, sent []float32) (tail []byte, bad int) {
	vec.Sub(sent, shared, x)
	for _, r := range t.Layout.Buffers(chunk) {
		copy(sent[r.Lo:r.Hi], x[r.Lo:r.Hi])
	}
	if bad := t.Push.FirstNonFinite(sent); bad >= 0 {
		return nil, bad
	}
	how := wire.How{Key: rng.New(t.Seed, "update").With(run).With(round), First: t.Layout.Chunk(chunk).Lo}
	tail = AppendPush(nil, t.Layout, chunk, t.Push, sent, &how)
	DecodePush(sent, t.Layout, chunk, t.Push, tail, 0)
	vec.Sub(sent, shared, sent)
	return tail, -1
}

// AppendCommit appends the quantized difference params − shared of a chunk to dst, and adds it to
// shared: the next commit corrects its error. scratch is as long as a chunk.
func (t *Terms) AppendCommit(dst []byte, chunk int, round uint64, params, shared, scratch []float32) []byte {
	at, d := len(dst), scratch[:len(shared)]
	vec.Sub(d, params, shared)
	dst = AppendPush(dst, t.Layout, chunk, t.Pull, d, &wire.How{Key: rng.New(t.Seed, "commit").With(round), First: t.Layout.Chunk(chunk).Lo})
	t.AddCommit(chunk, dst[at:], shared, scratch)
	return dst
}

// AddCommit adds a difference that has passed [CheckPush] to a chunk of the shared copy.
func (t *Terms) AddCommit(chunk int, tail []byte, shared, scratch []float32) {
	d := scratch[:len(shared)]
	DecodePush(d, t.Layout, chunk, t.Pull, tail, 0)
	vec.Add(shared, shared, d)
}

// Merge applies the newest shared copy of a chunk to a learner's parameters x. sent is nil if the
// learner made no update since the last commit. Buffers take the shared values.
func (t *Terms) Merge(chunk int, x, shared, sent []float32) {
	if t.DiLoCo.Align == round.Replace {
		copy(x, shared)
		return
	}
	if sent == nil || t.DiLoCo.Align == round.Blend {
		sent = x
	}
	var d [1024]float32
	for lo := 0; lo < len(x); lo += len(d) {
		hi := min(lo+len(d), len(x))
		vec.Sub(d[:hi-lo], shared[lo:hi], sent[lo:hi])
		vec.AddScaled(x[lo:hi], x[lo:hi], float32(1-t.DiLoCo.Mix), d[:hi-lo])
	}
	for _, r := range t.Layout.Buffers(chunk) {
		copy(x[r.Lo:r.Hi], shared[r.Lo:r.Hi])
	}
}
