package rundir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"tributary/checkpoint"
	"tributary/internal/core/privacy"
	"tributary/internal/core/watch"
	"tributary/internal/sim/federated"
	"tributary/layout"
)

// IsStudy reports whether dir is the folder of a run of tributary.simulate, tributary.run_server or tributary flower.
func IsStudy(dir string) bool {
	if IsFlower(dir) {
		return true
	}
	spec, err := ReadJob(dir)
	return err == nil && spec.CallsClients() && Exists(filepath.Join(dir, LockFile)) && !Exists(filepath.Join(dir, PortFile))
}

// StudyModel is the model of a study after a round.
type StudyModel struct {
	Params  []float32
	Round   uint64
	Privacy *privacy.Report // nil unless the job is private
}

// ReadStudyModel returns the result of the study in dir if it has finished, and otherwise the model of its latest save.
func ReadStudyModel(dir string, l *layout.Layout, private bool) (m StudyModel, err error) {
	if end := ReadSummary(dir); end.State == watch.Finished {
		path := filepath.Join(dir, ModelFile)
		params, err := checkpoint.ReadSafetensors(path, l)
		if err == nil && checkpoint.Digest(params) != end.Digest {
			err = fmt.Errorf("%s lacks the digest that %s names", path, SummaryFile)
		}
		return StudyModel{params, end.Step, end.Privacy}, err
	}
	m.Params, m.Round, err = federated.SavedModel(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return m, fmt.Errorf("the study in %s has saved no model yet: try again once its script has begun the first round", dir)
	}
	if err == nil && private && m.Round > 0 {
		m.Privacy, err = privacyAfter(dir, m.Round)
	}
	return m, err
}

// privacyAfter returns the guarantee of the private study in dir after a round.
func privacyAfter(dir string, round uint64) (report *privacy.Report, _ error) {
	err := federated.ReadRounds(dir, func(r *watch.Round) error {
		if r.Round == round {
			report = r.Privacy
		}
		return nil
	})
	if report == nil {
		return nil, errors.Join(err, fmt.Errorf("%s lacks the privacy guarantee of round %d", filepath.Join(dir, RoundsFile), round))
	}
	return report, nil // A later line may be incomplete.
}
