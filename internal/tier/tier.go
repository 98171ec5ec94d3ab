// Package tier divides the tests into those that run before every change and the long ones of make test-long.
package tier

import (
	"os"
	"testing"
)

// IsLong reports whether the long tests run. A test uses it to choose more cases or larger sizes.
func IsLong() bool { return os.Getenv("TRIBUTARY_LONG") == "1" }

// Long skips the test unless the long tests run.
func Long(t testing.TB) {
	t.Helper()
	if !IsLong() {
		t.Skip("a long test, which needs TRIBUTARY_LONG=1")
	}
}
