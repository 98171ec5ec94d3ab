package protocol

import (
	"iter"

	"tributary/comm/wire"
	"tributary/internal/base/rng"
	"tributary/internal/base/vec"
	"tributary/internal/core/round"
	"tributary/layout"
)

// In a job with P fragments, round t updates fragment t mod P: every P-th chunk from that one on.
// The version of a fragment is the number of its commits. Servers and learners hold the same bits
// of a shared copy of the parameters. This file has all arithmetic on that copy, chunk by chunk.

// DiLoCo holds the settings of a job whose model is synchronized in fragments. The number of fragments is in
// [Terms.Closing].
type DiLoCo struct {
	Every uint64 // inner steps between two commits of a parameter
	Align string
	Mix   float64
	Room  int64 // memory budget in bytes for updates that reach a shard before their round
}

// KeptCommits is the number of recent commits that a shard keeps per chunk. A learner that is further behind receives
// the whole shared copy of the chunk instead.
const KeptCommits = 3

// FragmentOf returns the index of the model fragment that a round updates.
func (t *Terms) FragmentOf(round uint64) int { return int(round % uint64(t.Closing.Fragments)) }

// VersionAt returns how often a fragment has been updated once the given number of rounds has been committed.
func (t *Terms) VersionAt(fragment int, rounds uint64) uint64 {
	p := uint64(t.Closing.Fragments)
	return (rounds + p - 1 - uint64(fragment)) / p
}

// FirstChunk returns the first chunk at or after lo that step updates. In a job without fragments it returns lo.
func (t *Terms) FirstChunk(step uint64, lo int) int {
	p := t.Closing.Fragments
	if p == 0 {
		return lo
	}
	return lo + (t.FragmentOf(step)-lo%p+p)%p
}

// ChunksOf yields the index and the parameter range of each chunk of a fragment.
func (t *Terms) ChunksOf(fragment int) iter.Seq2[int, layout.Range] {
	return func(yield func(int, layout.Range) bool) {
		for c := fragment; c < t.Layout.Chunks() && yield(c, t.Layout.Chunk(c)); c += t.Closing.Fragments {
		}
	}
}

// FragmentBytes returns the size of a fragment in encoding e, without message headers.
func (t *Terms) FragmentBytes(fragment int, e wire.Encoding) (n int) {
	for c, r := range t.ChunksOf(fragment) {
		n += e.Bytes(r.Len(), nil) + BufferBytes(t.Layout, c, e)
	}
	return n
}

// UpdateWeight returns the aggregation weight of a learner's update: tokens²/steps.
func UpdateWeight(tokens, steps uint64) float64 {
	return float64(tokens) * float64(tokens) / float64(max(steps, 1))
}

// EncodeUpdate encodes one chunk of a learner's update: the outer gradient shared − x, and the values of buffers. round
// and run (the learner's process) seed the stochastic rounding. It overwrites sent with x as the servers will
// reconstruct it. bad is the index of the first non-finite value, or −1.
func (t *Terms) EncodeUpdate(chunk int, round, run uint64, x, shared, sent []float32) (payload []byte, bad int) {
	vec.Sub(sent, shared, x)
	for _, r := range t.Layout.Buffers(chunk) {
		copy(sent[r.Lo:r.Hi], x[r.Lo:r.Hi])
	}
	if bad := t.Push.FirstNonFinite(sent); bad >= 0 {
		return nil, bad
	}
	how := wire.How{Key: rng.New(t.Seed, "update").With(run).With(round), First: t.Layout.Chunk(chunk).Lo}
	payload = AppendPush(nil, t.Layout, chunk, t.Push, sent, &how)
	DecodePush(sent, t.Layout, chunk, t.Push, payload, 0)
	vec.Sub(sent, shared, sent)
	return payload, -1
}

// AppendCommit appends the quantized difference params − shared of a chunk to dst, and adds that difference to shared,
// so that the next commit corrects the quantization error. scratch must be as long as a chunk.
func (t *Terms) AppendCommit(dst []byte, chunk int, round uint64, params, shared, scratch []float32) []byte {
	at, d := len(dst), scratch[:len(shared)]
	vec.Sub(d, params, shared)
	dst = AppendPush(dst, t.Layout, chunk, t.Pull, d, &wire.How{Key: rng.New(t.Seed, "commit").With(round), First: t.Layout.Chunk(chunk).Lo})
	t.AddCommit(chunk, dst[at:], shared, scratch)
	return dst
}

// AddCommit decodes the difference in payload and adds it to a chunk of the shared parameters. The payload must have
// passed [CheckPush].
func (t *Terms) AddCommit(chunk int, payload []byte, shared, scratch []float32) {
	d := scratch[:len(shared)]
	DecodePush(d, t.Layout, chunk, t.Pull, payload, 0)
	vec.Add(shared, shared, d)
}

// Merge moves a chunk of a learner's parameters x towards the latest shared parameters, as DiLoCo.Align specifies. sent
// is the result of [Terms.EncodeUpdate], or nil if the learner sent no update since the last commit. Buffers are set to
// the shared values.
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
