package rundir

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
)

// HooksFile is the file in a run folder that describes the user's hooks. It exists only if the run has any.
const HooksFile = "hooks.json"

// Hooks describes the user's object whose methods replace parts of a federated job's strategy.
type Hooks struct {
	Class   string   `json:"class"`
	Methods []string `json:"methods"`
}

// NoteHooks writes the [HooksFile] of the run in dir, unless h names no class.
func NoteHooks(dir string, h Hooks) error {
	if h.Class == "" {
		return nil
	}
	return SaveJSON(filepath.Join(dir, HooksFile), h)
}

// ParseHooks reads a [HooksFile]. It returns the zero value for a damaged one.
func ParseHooks(file []byte) (h Hooks) {
	if json.Unmarshal(file, &h) != nil {
		return Hooks{}
	}
	return h
}

// String names the class and its methods.
func (h Hooks) String() string {
	if h.Class == "" {
		return "no hooks"
	}
	return "the hooks " + h.Class + " (" + strings.Join(h.Methods, ", ") + ")"
}

// Aggregates reports whether the hooks may replace the job's aggregation.
func (h Hooks) Aggregates() bool { return slices.Contains(h.Methods, "aggregate") }

// Strategy names the method of a run whose hooks aggregate, and whose job has the given strategy. FedAvg adds nothing
// to such hooks.
func (h Hooks) Strategy(ofJob string) string {
	if ofJob == "" || strings.EqualFold(ofJob, "FedAvg") {
		return h.Class
	}
	return h.Class + " + " + ofJob
}
