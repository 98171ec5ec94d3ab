package worker

import (
	"tributary/checkpoint"
	"tributary/job"
	"tributary/layout"
)

// OpenInitialParams opens the model file of a job whose initial parameters are exactly the tensors of that file, so that
// they can be uploaded without being in memory. The caller must close the result. It is nil in all other cases,
// including a file that does not fit the job: [InitialParams] then returns the parameters or the error.
func OpenInitialParams(s *job.Spec, l *layout.Layout) *checkpoint.Values {
	file := initFile(s)
	if file == "" {
		return nil
	}
	if part, err := tensorsInFile(s, file, l); err != nil || part.P != l.P {
		return nil
	}
	if converts, err := ConvertsInitialParams(s); err != nil || converts {
		return nil
	}
	v, _ := checkpoint.OpenValues(file, l)
	return v
}
