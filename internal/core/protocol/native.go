package protocol

import (
	"sort"

	"tributary/comm/wire"
	"tributary/layout"
)

// Native describes the encoding native, in which parameters travel in the type that the workers' models have. A chunk
// is narrow if it holds only bfloat16 parameters. The encodings in [Terms] are float32, and apply to all other chunks.
//
// Chunks depend on the number of machines, so they decide only what travels, and never what is rounded.
type Native struct {
	Pushes bool // The means of bundles are rounded, and narrow chunks are pushed as bfloat16.
	Pulls  bool // Narrow chunks are pulled as bfloat16.
	// Aggregates says that the aggregate of all ranks is rounded too, so that a backup gets narrow chunks as bfloat16.
	Aggregates bool

	ranges *[]layout.Range // the bfloat16 parameters, in ascending ranges that do not touch; a pointer keeps Terms comparable
}

// NewNative returns the encoding for a model whose tensors with the given ascending indexes are bfloat16 parameters.
func NewNative(l *layout.Layout, tensors []int) Native {
	var ranges []layout.Range
	for _, i := range tensors {
		t := &l.Tensors[i]
		if last := len(ranges) - 1; last >= 0 && ranges[last].Hi == t.Offset {
			ranges[last].Hi += t.Len
		} else {
			ranges = append(ranges, layout.Range{Lo: t.Offset, Hi: t.Offset + t.Len})
		}
	}
	return Native{Pushes: true, Pulls: true, ranges: &ranges}
}

// Covers reports whether all parameters in r are bfloat16 in the workers' models.
func (n Native) Covers(r layout.Range) bool {
	if n.ranges == nil {
		return false
	}
	ranges := *n.ranges
	i := sort.Search(len(ranges), func(i int) bool { return ranges[i].Hi >= r.Hi })
	return i < len(ranges) && ranges[i].Lo <= r.Lo
}

// RoundsMean reports whether a bundle's mean of the parameters in r, which lie in one tensor, is rounded to bfloat16.
func (n Native) RoundsMean(r layout.Range) bool { return n.Pushes && n.Covers(r) }

// RoundsAggregate reports whether the aggregate of the parameters in r is rounded to bfloat16.
func (n Native) RoundsAggregate(r layout.Range) bool { return n.Aggregates && n.Covers(r) }

// PushesNarrow reports whether the encoding native lets chunk ci be pushed as bfloat16.
func (t *Terms) PushesNarrow(ci int) bool {
	return t.Native.Pushes && t.Native.Covers(t.Layout.Chunk(ci))
}

// PullEncodingOf returns the encoding in which workers get the parameters of chunk ci to compute on.
func (t *Terms) PullEncodingOf(ci int) wire.Encoding {
	if t.Native.Pulls && t.Native.Covers(t.Layout.Chunk(ci)) {
		return wire.BF16
	}
	return t.Pull
}

// MeanEncodingOf returns the encoding in which a bundle's mean of chunk ci is pushed.
func (t *Terms) MeanEncodingOf(ci int) wire.Encoding {
	if t.PushesNarrow(ci) {
		return wire.BundleMeanBF16
	}
	return t.MeanEncoding()
}

// AggregateEncodingOf returns the encoding in which a backup gets the aggregate of chunk ci. It changes no value.
func (t *Terms) AggregateEncodingOf(ci int) wire.Encoding {
	if t.Native.RoundsAggregate(t.Layout.Chunk(ci)) {
		return wire.BF16
	}
	return wire.F32
}
