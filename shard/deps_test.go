package shard

import (
	"testing"

	"tributary/internal/test/deptest"
)

// A shard knows no network, disk, clock or log, nor who owns it.
func TestDeps(t *testing.T) {
	deptest.Pure(t)
}
