package worker

import (
	"fmt"
	"maps"
	"slices"

	"tributary/checkpoint"
	"tributary/internal/core/table"
	"tributary/job"
	"tributary/layout"
)

// denseInFile returns the layout of the tensors that a job with embedding tables takes from its initial model file.
// They are those of l without the padding. It refuses a file with rows for one of the tables, because the job would
// silently start without them.
func denseInFile(s *job.Spec, file string, l *layout.Layout) (*layout.Layout, error) {
	for _, name := range slices.Sorted(maps.Keys(s.Embeddings)) {
		if has, err := checkpoint.HasTable(file, name); err != nil {
			return nil, fmt.Errorf("model.init: %w", err)
		} else if has {
			return nil, fmt.Errorf("model.init: %s has rows of the table %q, which this program does not upload: start the job with tributary submit, or use a file with only the dense tensors", file, name)
		}
	}
	if len(s.Model.Tensors) == 0 {
		return nil, fmt.Errorf("model.init: the model has only embedding tables, and this program does not upload the rows of %s: start the job with tributary submit", file)
	}
	return layout.New(table.Unpadded(l.Tensors), 0)
}
