package wake

import (
	"testing"
	"time"

	"tributary/internal/test/bubble"
)

func TestTimersExpireTogether(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for d := time.Millisecond; d < 3*time.Second; d += 37 * time.Millisecond {
			time.Sleep(d)
			aligned := Align(d)
			onGrid := time.Now().Add(aligned).UnixNano()%int64(Grid) == 0
			if d < Grid && aligned != d || d >= Grid && (!onGrid || (aligned-d).Abs() > Grid/2) {
				t.Errorf("%v is aligned to %v", d, aligned)
			}
			if last := Last(d); time.Until(last.Add(d)) != Next(d) {
				t.Errorf("the last multiple of %v was %v ago", d, time.Since(last))
			}
			if next := Next(d); next <= 0 || next > d || time.Now().Add(next).UnixNano()%int64(d) != 0 {
				t.Errorf("the next multiple of %v is in %v", d, next)
			}
		}
	})
}
