package train

import "math"

// squaredError returns the sum of ½(output − label)² over the examples. Each label holds the bits of a float32. Unless
// the slice by is nil, it receives the scaled gradient, scale·(output − label).
func squaredError(outputs []float32, labels []int32, by []float32, scale float64) (loss float64) {
	for i, label := range labels {
		residual := float64(outputs[i]) - float64(math.Float32frombits(uint32(label)))
		loss += float64(residual * residual / 2)
		if by != nil {
			by[i] = float32(scale * residual)
		}
	}
	return loss
}

// squaredErrorAlong writes the scaled directional derivative of the squared error's gradient to the slice by.
func squaredErrorAlong(outputs dual, by []float32, scale float64) {
	for i, r := range outputs.r {
		by[i] = float32(scale * float64(r))
	}
}

// sampleNumber draws a label that is 1 above or below the output, given a uniform random number u in [0, 1). The
// estimate of the Gauss-Newton matrix needs only that mean and variance.
func sampleNumber(output float32, u float64) int32 {
	return int32(math.Float32bits(output + float32(math.Copysign(1, u-0.5))))
}
