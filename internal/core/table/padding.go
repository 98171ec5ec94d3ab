package table

import (
	"math/bits"
	"slices"

	"tributary/layout"
)

// Padding is the name of the tensor that follows the dense parameters of a job with tables if they are too few to give
// every chunk one. It is a buffer of zeros that no push changes. Workers ignore it, and exported models omit it.
const Padding = "tributary.padding"

// Pad returns the tensors and the chunk length with which a model has at least the given number of chunks, and no chunk
// of more than longest parameters. It appends the tensor [Padding] only if there are fewer parameters than chunks.
func Pad(tensors []layout.Tensor, chunks, longest int) ([]layout.Tensor, int) {
	params := 0
	if len(tensors) > 0 {
		l, err := layout.New(tensors, 0)
		if err != nil {
			return tensors, longest // The job's validation reports the error.
		}
		params = l.P
	}
	if params >= chunks {
		// A length with three significant bits is whole pages of shared memory in a large model.
		length := params / chunks
		low := max(0, bits.Len(uint(length))-3)
		return tensors, min(length>>low<<low, longest)
	}
	return append(slices.Clip(tensors), layout.Tensor{Name: Padding, Shape: []int{chunks - params}, Buffer: true, Merge: layout.Keep}), 1
}

// Unpadded returns the tensors of a job without the tensor [Padding].
func Unpadded(tensors []layout.Tensor) []layout.Tensor {
	if n := len(tensors); n > 0 && tensors[n-1].Name == Padding {
		return tensors[:n-1]
	}
	return tensors
}
