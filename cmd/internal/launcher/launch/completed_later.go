package launch

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
)

// If the store does not answer at the end of a launch, its completion waits in a file of the run's folder. The next
// launch stores it before it looks for completed jobs.

const completionFile = "completed.json"

// completion is what a launch that has succeeded adds to the [ending] of its jobs.
type completion struct {
	Jobs     map[string]bool `json:"jobs"` // whether its scripts have trained each one
	Saved    bool            `json:"saved"`
	Machine  string          `json:"machine"`
	Commands []string        `json:"commands"`
}

func (c *Cmd) completionPath() string { return filepath.Join(c.Dir, completionFile) }

// postpone writes a completion that could not be stored.
func (c *Cmd) postpone(done completion) error {
	text, _ := json.Marshal(done) // Strings and flags always encode.
	err := os.MkdirAll(c.Dir, 0o700)
	if err == nil {
		err = os.WriteFile(c.completionPath(), text, 0o600)
	}
	if err != nil {
		return fmt.Errorf("the scripts have succeeded, but neither the store nor the run's folder records that, so the same command would only load their result: %w", err)
	}
	return nil
}

// storePostponed stores the completion of the previous launch, if that has left one.
func (l *launcher) storePostponed(ctx context.Context) {
	var done completion
	text, err := os.ReadFile(l.cmd.completionPath())
	if err != nil || l.cluster.auth == nil {
		return
	}
	if json.Unmarshal(text, &done) != nil || l.storeCompletion(ctx, done) == nil {
		_ = os.Remove(l.cmd.completionPath()) // The next launch would only store it again.
	}
}
