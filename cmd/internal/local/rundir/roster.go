package rundir

import (
	"os"
	"strings"

	"tributary/internal/core/mask"
	"tributary/job"
)

// ReadRoster replaces the path in secure_sum.roster, if the job has one, by the lines of that file. The caller must
// validate the job again.
func ReadRoster(s *job.Spec) error {
	if !s.SecureSum.NamesFile() {
		return nil
	}
	var roster mask.Roster
	text, err := os.ReadFile(ExpandHome(s.SecureSum.Roster[0]))
	if err == nil {
		roster, err = mask.ParseRoster(strings.Split(string(text), "\n"))
	}
	if err != nil {
		return job.Problems{{Path: "secure_sum.roster", Text: err.Error()}}
	}
	s.SecureSum.Roster = roster.Lines()
	return nil
}
