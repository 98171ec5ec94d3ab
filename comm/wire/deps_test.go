package wire

import (
	"testing"

	"tributary/internal/test/deptest"
)

// The format knows no transport, so that the pure state machines may use it.
func TestDeps(t *testing.T) {
	deptest.Pure(t, "github.com/vmihailenco/msgpack/v5", "github.com/klauspost/compress/huff0")
}
