package federated

import "errors"

var (
	// ErrNotFinite is returned if training produces NaN or an infinity.
	ErrNotFinite = errors.New("not finite")
	// ErrDiffers is returned if a replay produces different parameters than the original run.
	ErrDiffers = errors.New("the replay differs")
)
