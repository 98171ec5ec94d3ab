package localrun

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"tributary/checkpoint"
)

// A run whose store is damaged restores a private job only with the user's consent, because the folder may not show all of
// the budget that the job has spent. A file holds the question, and then the answer. The consent is no flag of the run,
// because a scheduler repeats flags.

const (
	asked   = "asked\n"
	granted = "granted\n"
)

func (r *Run) consentPath(job string) string { return filepath.Join(r.Dir, "cluster", "restore-"+job) }

func (r *Run) consentIs(job, state string) bool {
	text, _ := os.ReadFile(r.consentPath(job)) // A file that cannot be read is neither.
	return string(text) == state
}

// AskConsent records that a job waits for the user's consent.
func (r *Run) AskConsent(job string) error {
	return checkpoint.WriteFile(r.consentPath(job), []byte(asked))
}

// AwaitsConsent reports whether the last start has not restored the job for that reason.
func (r *Run) AwaitsConsent(job string) bool { return r.consentIs(job, asked) || r.HasConsent(job) }

// Consent lets the next start restore the job.
func (r *Run) Consent(job string) error {
	return checkpoint.WriteFile(r.consentPath(job), []byte(granted))
}

// HasConsent reports whether the user has done so.
func (r *Run) HasConsent(job string) bool { return r.consentIs(job, granted) }

// ForgetConsent removes the question or the answer, so that a later loss needs another.
func (r *Run) ForgetConsent(job string) error {
	if err := os.Remove(r.consentPath(job)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
