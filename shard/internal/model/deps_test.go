package model

import (
	"testing"

	"tributary/internal/test/deptest"
)

// The model knows no decisions, network, disk, clock or log.
func TestDeps(t *testing.T) {
	deptest.Pure(t)
}
