package rundir

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"tributary/job"
)

// FlowerFile takes the place of the [JobFile] in the folder of `tributary flower`. python/tributary/_flower/study.py
// writes it, and also the [SummaryFile] and the [RoundsFile] of such a study.
const FlowerFile = "flower.json"

// ResumeFlower says how a study of `tributary flower` continues.
const ResumeFlower = "To resume, repeat its command tributary flower."

// FlowerStudy holds the fields of a [FlowerFile] that commands and pages show.
type FlowerStudy struct {
	Name      string         `json:"name"` // of the job; in a simulation, of the app
	App       string         `json:"app"`  // the app's name and version
	Nodes     int            `json:"nodes"`
	Seed      uint64         `json:"seed"`     // 0 if it is secret
	Strategy  string         `json:"strategy"` // the class, if the app has started one
	Rounds    uint64         `json:"rounds"`   // 0 if only the app knows them
	RunConfig map[string]any `json:"run_config"`
}

// IsFlower reports whether dir is the folder of a study of `tributary flower`.
func IsFlower(dir string) bool { return Exists(filepath.Join(dir, FlowerFile)) }

// ParseFlower decodes a [FlowerFile].
func ParseFlower(file []byte) (s FlowerStudy, err error) {
	err = json.Unmarshal(file, &s)
	return s, err
}

// ReadFlower reads the [FlowerFile] in dir.
func ReadFlower(dir string) (FlowerStudy, error) {
	path := filepath.Join(dir, FlowerFile)
	file, err := os.ReadFile(path)
	if err != nil {
		return FlowerStudy{}, err
	}
	s, err := ParseFlower(file)
	if err != nil {
		return s, fmt.Errorf("%s is damaged: %w", path, err)
	}
	return s, nil
}

// Spec describes the study as a job, for display. That job has no tensors, and cannot run.
func (s FlowerStudy) Spec() *job.Spec {
	spec := &job.Spec{Name: s.Name, Seed: s.Seed, Strategy: cmp.Or(s.Strategy, "ServerApp")}
	spec.Model.Kind, spec.Data.Name = "tensors", "local"
	spec.Federated.Clients, spec.Federated.Rounds = s.Nodes, s.Rounds
	return spec
}

// ResumeHint says how the study in dir continues.
func ResumeHint(dir string) string {
	if IsFlower(dir) {
		return ResumeFlower
	}
	return ResumeScript
}
