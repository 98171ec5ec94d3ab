// Package tier divides the tests into those that run before every change, the further cases of make test-long, and the
// repetitions of make test-soak. Each tier includes the ones before it.
package tier

import (
	"os"
	"testing"
)

// IsLong reports whether the long tests run. A test uses it to choose more cases or larger sizes.
func IsLong() bool { return os.Getenv("TRIBUTARY_LONG") == "1" || IsSoak() }

// IsSoak reports whether the soak tests run. A test uses it to choose many more draws or repetitions.
func IsSoak() bool { return os.Getenv("TRIBUTARY_SOAK") == "1" }

// Long skips the test unless the long tests run.
func Long(t testing.TB) {
	t.Helper()
	if !IsLong() {
		t.Skip("a long test, which needs TRIBUTARY_LONG=1")
	}
}

// Soak skips the test unless the soak tests run.
func Soak(t testing.TB) {
	t.Helper()
	if !IsSoak() {
		t.Skip("a soak test, which needs TRIBUTARY_SOAK=1")
	}
}

// Pick returns the argument for the current tier, such as a number of draws.
func Pick[T any](short, long, soak T) T {
	switch {
	case IsSoak():
		return soak
	case IsLong():
		return long
	}
	return short
}
