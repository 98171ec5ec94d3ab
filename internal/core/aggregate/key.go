package aggregate

import "tributary/internal/base/rng"

// Key is the type of [Step.Key]: a stream of counter-based random numbers that is the same on every shard.
type Key = rng.Key
