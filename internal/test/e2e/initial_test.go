package e2e

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"tributary/internal/core/watch"
)

// still is a rule that keeps the parameters: a job ends with what it began with.
const still = "optimizer={rule: sgd, hyper: {lr: 0}}"

// TestInitialFile: `model.init` is what a job begins with, also when all its servers
// die before the first checkpoint; what does not fit is told on a line for each tensor.
func TestInitialFile(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "first")
	start(t, "first", "ps", "up", "--dir", dir, "--set", "steps=5", "--set", "model={kind: mlp, hidden: [16]}", "--set", "eval.every=0").succeeds()
	file := filepath.Join(dir, "model.safetensors")
	want, _, err := readSafetensors(file)
	if err != nil {
		t.Fatal(err)
	}

	t.Run("up", func(t *testing.T) {
		t.Parallel()
		dir := filepath.Join(t.TempDir(), "second")
		start(t, "second", "ps", "up", "--dir", dir, "--set", "steps=2", "--set", "model={kind: mlp, hidden: [16]}", "--set", "model.init="+file, "--set", still, "--set", "eval.every=0").succeeds()
		if got, _, err := readSafetensors(filepath.Join(dir, "model.safetensors")); err != nil || !bytes.Equal(got, want) {
			t.Errorf("the job did not begin at %s: %v, %s", file, err, firstDifference(got, want))
		}
	})
	t.Run("adapters", func(t *testing.T) {
		t.Parallel()
		dir := filepath.Join(t.TempDir(), "adapters")
		of := "model={kind: mlp, hidden: [16], adapters: {rank: 2, from: " + file + "}}"
		start(t, "adapters", "ps", "up", "--dir", dir, "--set", "steps=2", "--set", of, "--set", still, "--set", "eval.every=0").succeeds()
		if got, _, err := readSafetensors(filepath.Join(dir, "model.safetensors")); err != nil || !bytes.Equal(got, want) {
			t.Errorf("adapters that were not trained change the model: %v, %s", err, firstDifference(got, want))
		}
	})
	t.Run("mismatch", func(t *testing.T) {
		t.Parallel()
		p := start(t, "other", "ps", "up", "--dir", t.TempDir(), "--set", "model={kind: mlp, hidden: [8, 8]}", "--set", "model.init="+file)
		if code, _ := p.exits(patience); code != 1 {
			t.Errorf("exit code %d, want 1", code)
		}
		for _, tensor := range []string{`"fc1.weight"`, `"fc1.bias"`, `"fc2.weight"`, `"fc2.bias"`, `"fc3.weight"`, `"fc3.bias"`} {
			n := 0
			for line := range strings.Lines(p.output()) {
				if strings.Contains(line, tensor) {
					n++
				}
			}
			if n != 1 {
				t.Errorf("%d lines about %s, want one:\n%s", n, tensor, p.output())
			}
		}
	})
	t.Run("death", func(t *testing.T) {
		t.Parallel()
		spec := smallJob(t, "name=begins", "model.init="+file, still, "steps=1000000", "servers=1", "workers=1", "ranks=1", "checkpoint.every=1000000")
		r := newRig(t, spec)
		r.workers()
		before := r.atStep(3)
		r.procs["ps-1"].kill()
		r.server("ps-1")
		r.resumes(before)
		r.command("stop", spec.Name).succeeds()
		if f := r.result(r.until("the job stops", (*watch.Status).Ended)); !bytes.Equal(f.params, want) {
			t.Errorf("the job did not begin again at %s: %s", file, firstDifference(f.params, want))
		}
	})
}
