// Package layout describes where every parameter of a model is stored.
//
// A model is an ordered list of named tensors. Flattened row-major and in order, they form one parameter vector of
// length P. The vector is split into chunks of equal length (the last one may be shorter), and consecutive chunks form
// shards. The intersection of a tensor and a chunk is a block, which is the unit of sums that cross shards. The chunk
// length depends only on P, never on the number of shards or servers, so a sum over blocks is bitwise identical
// wherever the blocks are stored (docs/internals/architecture.md, C2).
package layout

import (
	"errors"
	"fmt"
	"math"
)

// MaxChunkLen is the length of a chunk of a large model: 2^18 parameters are
// 1 MiB of float32, which is where NATS throughput is flat.
const MaxChunkLen = 1 << 18

// MaxTensors is the greatest number of tensors in a model, with its buffers.
const MaxTensors = 1 << 16

const (
	minChunkLen  = 256
	wantedChunks = 32 // of a small model; jobs say themselves how many they want
	maxParams    = 1 << 40
	maxChunks    = maxParams / MaxChunkLen
)

// InitKind selects how the parameters of a tensor are initialized.
type InitKind string

// These are the kinds of initialization. Uniform draws from [-Scale, Scale), Normal has standard deviation Scale, and
// Constant sets every element to Scale.
const (
	Zeros    InitKind = "zeros"
	Constant InitKind = "constant"
	Uniform  InitKind = "uniform"
	Normal   InitKind = "normal"
)

// Init describes how one tensor is initialized. The zero value means Zeros.
type Init struct {
	Kind  InitKind `json:"kind,omitempty" yaml:"kind,omitempty"`
	Scale float64  `json:"scale,omitempty" yaml:"scale,omitempty"`
}

// Merge selects how the ranks' values of a buffer (a tensor that is not trained) are combined on the server.
type Merge string

// These are the ways to merge a buffer. With Keep and Local, pushed values never change the server's copy. With Local,
// each rank also continues with its own values (FedBN, arXiv:2102.07623).
const (
	Mean       Merge = ""
	MeanNonneg Merge = "mean_nonneg" // a mean that is not below 0, such as a variance
	Greatest   Merge = "max"         // counters
	Keep       Merge = "keep"
	Local      Merge = "local"
	// Unweighted is the sum over the ranks divided by their number, as decentralized jobs define their model. Job files
	// cannot name it.
	Unweighted Merge = "unweighted"
)

// Fixed reports whether the server keeps its values of the buffer and ignores the values that ranks push.
func (m Merge) Fixed() bool { return m == Keep || m == Local }

// UnmarshalText parses the name of a merge mode: mean, mean_nonneg, max, keep or local.
func (m *Merge) UnmarshalText(b []byte) error {
	switch *m = Merge(b); *m {
	case Mean, MeanNonneg, Greatest, Keep, Local:
	case "mean":
		*m = Mean
	default:
		return fmt.Errorf("%q is none of mean, mean_nonneg, max, keep, local", b)
	}
	return nil
}

// Tensor describes one named tensor of a model.
type Tensor struct {
	Name  string `json:"name" yaml:"name"`
	Shape []int  `json:"shape" yaml:"shape"`
	// Buffer marks a tensor that is stored but not trained, such as a running mean or a counter. Update rules never
	// change it. Ranks push its values in place of gradients or deltas, and the server averages them or combines them
	// as Merge specifies.
	Buffer bool  `json:"buffer,omitempty" yaml:"buffer,omitempty"`
	Merge  Merge `json:"merge,omitempty" yaml:"merge,omitempty"`
	// NoDecay excludes the tensor from weight decay (biases, norms).
	NoDecay bool `json:"no_decay,omitempty" yaml:"no_decay,omitempty"`
	Init    Init `json:"init,omitzero" yaml:"init,omitempty"`

	// Group selects the tensor's update rule: 0 is the default rule, and i is the i-th entry of the job's
	// optimizer.groups. The job's patterns set it for the tensors that have 0.
	Group int `json:"group,omitempty" yaml:"group,omitempty"`
	// Offset is the index of the tensor's first element in the parameter
	// vector; Len its number of elements. Both are set by [New].
	Offset int `json:"-" yaml:"-"`
	Len    int `json:"-" yaml:"-"`
}

// RowLen is the number of elements in one row: all dimensions but the first.
// Vectors and scalars are a single row.
func (t *Tensor) RowLen() int {
	if len(t.Shape) < 2 || t.Shape[0] == 0 {
		return t.Len
	}
	return t.Len / t.Shape[0]
}

// Range is a half-open interval.
type Range struct{ Lo, Hi int }

// Len is the number of elements of r.
func (r Range) Len() int { return r.Hi - r.Lo }

// Block is the part of one tensor that lies in one chunk, in global
// coordinates of the parameter vector.
type Block struct {
	Tensor int // index into Layout.Tensors
	Chunk  int
	Range
}

// Layout describes a model's tensors and their division into chunks. It is immutable after [New].
type Layout struct {
	Tensors  []Tensor
	P        int // number of parameters
	ChunkLen int
	first    []int // first[c] is the first tensor that reaches into chunk c
}

// ErrLayout is wrapped by every error of [New].
var ErrLayout = errors.New("bad model layout")

// New validates tensors, computes their offsets and splits the parameter vector into chunks of chunkLen parameters. If
// chunkLen is 0, New chooses a length that splits small models into at most 32 chunks.
func New(tensors []Tensor, chunkLen int) (*Layout, error) {
	if len(tensors) > MaxTensors {
		return nil, fmt.Errorf("%w: the model has %d trained tensors and buffers, and a job takes %d: stack tensors of one shape, or freeze some",
			ErrLayout, len(tensors), MaxTensors)
	}
	if len(tensors) == 0 {
		return nil, fmt.Errorf("%w: 0 tensors, want 1 to %d", ErrLayout, MaxTensors)
	}
	l := &Layout{Tensors: append([]Tensor(nil), tensors...)}
	seen := make(map[string]bool, len(tensors))
	for i := range l.Tensors {
		t := &l.Tensors[i]
		if t.Name == "" || seen[t.Name] {
			return nil, fmt.Errorf("%w: tensor %d: name %q is empty or used twice", ErrLayout, i, t.Name)
		}
		seen[t.Name] = true
		n := 1
		for _, d := range t.Shape {
			if d <= 0 || n > maxParams/d {
				return nil, fmt.Errorf("%w: tensor %q: shape %v", ErrLayout, t.Name, t.Shape)
			}
			n *= d
		}
		switch t.Init.Kind {
		case "", Zeros, Constant, Uniform, Normal:
		default:
			return nil, fmt.Errorf("%w: tensor %q: unknown init %q", ErrLayout, t.Name, t.Init.Kind)
		}
		if t.Merge != Mean && !t.Buffer {
			return nil, fmt.Errorf("%w: tensor %q: merge %s has no meaning for what is trained: want buffer: true", ErrLayout, t.Name, t.Merge)
		}
		if math.IsNaN(t.Init.Scale) || math.IsInf(t.Init.Scale, 0) {
			return nil, fmt.Errorf("%w: tensor %q: init scale %v", ErrLayout, t.Name, t.Init.Scale)
		}
		t.Offset, t.Len = l.P, n
		l.P += n
		if l.P > maxParams {
			return nil, fmt.Errorf("%w: more than %d parameters", ErrLayout, maxParams)
		}
	}
	if chunkLen < 0 || chunkLen > MaxChunkLen {
		return nil, fmt.Errorf("%w: chunk length %d, want 1 to %d", ErrLayout, chunkLen, MaxChunkLen)
	}
	if chunkLen == 0 {
		chunkLen = ChunkLen(l.P, wantedChunks)
	}
	l.ChunkLen = chunkLen
	if l.Chunks() > maxChunks {
		return nil, fmt.Errorf("%w: %d parameters in chunks of %d are %d chunks, want at most %d", ErrLayout, l.P, chunkLen, l.Chunks(), maxChunks)
	}
	l.first = make([]int, l.Chunks())
	ti := 0
	for c := range l.first {
		for l.Tensors[ti].Offset+l.Tensors[ti].Len <= c*chunkLen {
			ti++
		}
		l.first[c] = ti
	}
	return l, nil
}

// ChunkLen returns the smallest power of two that splits p parameters into at most the given number of chunks. The
// result is at least a fixed minimum and at most [MaxChunkLen], so large models get more chunks.
func ChunkLen(p, chunks int) int {
	n := minChunkLen
	for n < MaxChunkLen && n*chunks < p {
		n *= 2
	}
	return n
}

// Chunks is the number of chunks of the model.
func (l *Layout) Chunks() int { return (l.P + l.ChunkLen - 1) / l.ChunkLen }

// Chunk is the range of parameters in chunk c.
func (l *Layout) Chunk(c int) Range {
	lo := c * l.ChunkLen
	return Range{lo, min(lo+l.ChunkLen, l.P)}
}

// Shards splits the model's chunks into n consecutive ranges of nearly equal size, and returns each shard's range of
// chunk indices. n is capped at the number of chunks.
func (l *Layout) Shards(n int) []Range {
	chunks := l.Chunks()
	n = max(1, min(n, chunks))
	out := make([]Range, n)
	for k := range out {
		out[k] = Range{k * chunks / n, (k + 1) * chunks / n}
	}
	return out
}

// ShardSizes returns the number of chunks in each of [Layout.Shards].
func (l *Layout) ShardSizes(n int) (sizes []int) {
	for _, r := range l.Shards(n) {
		sizes = append(sizes, r.Len())
	}
	return sizes
}

// Blocks appends the blocks of chunk c to dst in ascending order.
func (l *Layout) Blocks(dst []Block, c int) []Block {
	r := l.Chunk(c)
	for ti := l.first[c]; ti < len(l.Tensors) && l.Tensors[ti].Offset < r.Hi; ti++ {
		t := &l.Tensors[ti]
		lo, hi := max(r.Lo, t.Offset), min(r.Hi, t.Offset+t.Len)
		if lo < hi {
			dst = append(dst, Block{Tensor: ti, Chunk: c, Range: Range{lo, hi}})
		}
	}
	return dst
}

// Buffers returns the ranges of chunk c that hold buffer tensors, one range per tensor, relative to the start of the
// chunk.
func (l *Layout) Buffers(c int) (parts []Range) {
	r := l.Chunk(c)
	for ti := l.first[c]; ti < len(l.Tensors) && l.Tensors[ti].Offset < r.Hi; ti++ {
		if t := &l.Tensors[ti]; t.Buffer {
			if lo, hi := max(r.Lo, t.Offset), min(r.Hi, t.Offset+t.Len); lo < hi {
				parts = append(parts, Range{lo - r.Lo, hi - r.Lo})
			}
		}
	}
	return parts
}

// Parts returns the parameter ranges of the buffer tensors if buffers is true, and of the trainable tensors otherwise.
// Adjacent ranges are joined. The tensors' Offset and Len must be set.
func Parts(tensors []Tensor, buffers bool) (parts []Range) {
	for i := range tensors {
		t := &tensors[i]
		switch n := len(parts); {
		case t.Buffer != buffers:
		case n > 0 && parts[n-1].Hi == t.Offset:
			parts[n-1].Hi += t.Len
		default:
			parts = append(parts, Range{t.Offset, t.Offset + t.Len})
		}
	}
	return parts
}

// Find returns the tensor that holds global parameter i.
func (l *Layout) Find(i int) *Tensor {
	lo, hi := 0, len(l.Tensors)-1
	for lo < hi {
		mid := (lo + hi + 1) / 2
		if l.Tensors[mid].Offset <= i {
			lo = mid
		} else {
			hi = mid - 1
		}
	}
	return &l.Tensors[lo]
}
