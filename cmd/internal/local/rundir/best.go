package rundir

import (
	"encoding/json"
	"fmt"
	"path/filepath"

	"tributary/checkpoint"
	"tributary/layout"
)

// Best describes the model in a study's [BestModelFile]. It is a part of that file, so that both change at once.
type Best struct {
	Metric string  `json:"metric"` // with its direction, as in "min:client_loss"
	Round  uint64  `json:"round"`
	Value  float64 `json:"value"`
}

const metaBest = "best"

// SaveBest replaces the best model of the study in dir.
func SaveBest(dir string, l *layout.Layout, params []float32, best Best) error {
	text, err := json.Marshal(best)
	if err != nil {
		return err
	}
	meta := BaseMetadata()
	meta[metaBest] = string(text)
	return SaveTensors(filepath.Join(dir, BestModelFile), l, params, meta)
}

// ReadBest describes the best model of the study in dir. The result is zero if there is none.
func ReadBest(dir string) (best Best, _ error) {
	path := filepath.Join(dir, BestModelFile)
	if !Exists(path) {
		return best, nil
	}
	meta, err := checkpoint.ReadMetadata(path)
	if err == nil {
		err = json.Unmarshal([]byte(meta[metaBest]), &best)
	}
	if err != nil {
		return best, fmt.Errorf("%s is damaged, or keep_best has not written it: move it away (%w)", path, err)
	}
	return best, nil
}

// ReadBestModel returns the best model of the study in dir.
func ReadBestModel(dir string, l *layout.Layout) (StudyModel, error) {
	best, err := ReadBest(dir)
	if err != nil {
		return StudyModel{}, err
	}
	if best.Round == 0 {
		return StudyModel{}, fmt.Errorf("the study in %s has kept no best model, which needs keep_best= in its script: leave out --best", dir)
	}
	params, err := checkpoint.ReadSafetensors(filepath.Join(dir, BestModelFile), l)
	return StudyModel{Params: params, Round: best.Round}, err
}
