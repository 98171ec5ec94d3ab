package wire

import (
	"math"
	"testing"

	"tributary/internal/base/pieces"
)

func TestSumOf(t *testing.T) {
	values := make([]float32, 1000)
	for i := range values {
		values[i] = float32(i)
	}
	payload := Bytes32(values)
	if sum, finite := SumOf(payload); uint64(sum) != pieces.NewValue(payload).Ref.Sum || sum.CRC() != Checksum(payload) || !finite {
		t.Errorf("the sum is %x, and finite is %v", sum, finite)
	}
	values[999] = float32(math.Inf(1))
	if _, finite := SumOf(payload); finite {
		t.Error("infinity counts as finite")
	}
	if sum, _ := SumOf(nil); sum == 0 || sum.CRC() != Checksum(nil) {
		t.Errorf("the sum of nothing is %x", sum)
	}
}
