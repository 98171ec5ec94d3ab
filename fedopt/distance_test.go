package fedopt

import (
	"testing"

	"tributary/layout"
)

func TestNodeDistanceSkipsBuffers(t *testing.T) {
	if d := NodeDistance([]float32{4, 100, -3}, []float32{1, 1, 1}, []layout.Range{{Lo: 1, Hi: 2}}); d != 5 {
		t.Errorf("got %v, want 5", d)
	}
}
