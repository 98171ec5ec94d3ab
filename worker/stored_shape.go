package worker

import (
	"fmt"

	"tributary/internal/builtin/dataset"
	"tributary/job"
)

// WithStoredShape returns a copy of s in which world.hyper states the sizes of observations and actions that the file
// world.stored has. It returns s itself unless the job learns from a log whose shape is not yet known. A job's record and
// model file keep the shape, so that servers never read the log.
func WithStoredShape(s *job.Spec) (*job.Spec, error) {
	if !s.World.NeedsShape() {
		return s, nil
	}
	file, err := dataset.ReadAsCSV(s.World.Stored)
	if err != nil {
		return nil, fmt.Errorf("world.stored: %w", err)
	}
	shaped := *s
	if shaped.World, err = s.World.Shaped(file); err != nil {
		return nil, fmt.Errorf("world.stored: %s: %w", s.World.Stored, err)
	}
	return &shaped, nil
}
