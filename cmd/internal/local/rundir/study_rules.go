package rundir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// studyRulesFile holds the [StudyRules] in the folder of a study.
const studyRulesFile = "study.json"

const studyRulesFormat = 1

// StudyRules says since when a study has today's rules. Up to release 0.7.0, the clients' seeds disturbed the random
// numbers of the hooks, and FedAvg's model was not exactly the result of the hook aggregate.
type StudyRules struct {
	Format int `json:"format"` // 0: the folder has no such file
	// CorrectedAfter is the last round that has the former rules, or 0.
	CorrectedAfter uint64 `json:"corrected_after,omitempty"`
}

// BeganWithFormer reports whether release 0.7.0 or an earlier one has begun the study, provided that it has begun.
func (r StudyRules) BeganWithFormer() bool { return r.Format == 0 || r.CorrectedAfter > 0 }

// ReadStudyRules returns the rules of the study in dir.
func ReadStudyRules(dir string) (r StudyRules, err error) {
	path := filepath.Join(dir, studyRulesFile)
	text, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return r, nil
	case err != nil:
		return r, err
	case json.Unmarshal(text, &r) != nil || r.Format < 1:
		return r, fmt.Errorf("%s is damaged: restore it from a copy, or choose another dir=", path)
	case r.Format > studyRulesFormat:
		return r, fmt.Errorf("%s was written by a newer version: upgrade tributary", path)
	}
	return r, nil
}

// SaveStudyRules records that the study in dir has today's rules after the given round.
func SaveStudyRules(dir string, after uint64) error {
	return SaveJSON(filepath.Join(dir, studyRulesFile), StudyRules{Format: studyRulesFormat, CorrectedAfter: after})
}
