package protocol

import "math"

// Latest is the version number with which a pull requests a chunk's newest parameters.
const Latest = math.MaxUint64

// These are the values of the header field Probe in a pull that asks about parameters that may already be in flight.
const (
	AskedFor  = 1 // the worker requested the parameters and expects a direct reply
	Broadcast = 2 // the worker expects the parameters in a broadcast
)

// PreviewAfter is the number of consecutive unclipped steps after which shards send previews.
const PreviewAfter = 3
