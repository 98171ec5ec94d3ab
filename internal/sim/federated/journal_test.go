package federated

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"tributary/checkpoint"
	"tributary/internal/core/watch"
)

// A run of another numerics version resumes, and reports the round at which the version changed.
func TestResumeOtherNumerics(t *testing.T) {
	task, dir := task(t, impatient), t.TempDir()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, _, err := Run(ctx, task, Options{Dir: dir}, func(r *watch.Round) error {
		if r.Round == 4 {
			cancel()
		}
		return nil
	})
	if !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	file := filepath.Join(dir, stateFile)
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	sections, err := checkpoint.Decode(b)
	if err != nil {
		t.Fatal(err)
	}
	own := fmt.Appendf(nil, `"numerics":%d`, task.Spec.Numerics())
	for i := range sections {
		sections[i].Raw = bytes.Replace(sections[i].Raw, own, []byte(`"numerics":3`), 1)
	}
	if err := os.WriteFile(file, checkpoint.Encode(sections), 0o600); err != nil {
		t.Fatal(err)
	}
	made, was := uint64(0), 0
	rounds, _ := run(t, task, Options{Dir: dir, Resume: true, Otherwise: func(m uint64, w int) { made, was = m, w }})
	if made != 4 || was != 3 || uint64(len(rounds)) != task.Spec.StepCount() {
		t.Errorf("resumed after %d rounds of version %d, to %d rounds", made, was, len(rounds))
	}
}
