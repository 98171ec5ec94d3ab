package jobfile

import (
	"testing"

	"tributary/internal/test/deptest"
)

// A job file is read without a disk.
func TestDeps(t *testing.T) {
	deptest.Pure(t, "go.yaml.in/yaml/v3")
}
