package tier

import (
	"iter"
	"os"
	"strconv"
	"testing"
)

// Schedules yields the first count seeds. The variables SCHEDULE_FROM and SCHEDULE_SEEDS choose another first seed and
// another count.
func Schedules(t testing.TB, count int) iter.Seq[int] {
	first := numberFromEnv(t, "SCHEDULE_FROM", 0)
	end := first + numberFromEnv(t, "SCHEDULE_SEEDS", count)
	return func(yield func(int) bool) {
		for seed := first; seed < end && yield(seed); seed++ {
		}
	}
}

func numberFromEnv(t testing.TB, name string, otherwise int) int {
	text := os.Getenv(name)
	if text == "" {
		return otherwise
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 {
		t.Fatalf("%s is %q, want a whole number", name, text)
	}
	return n
}
