package comm

import (
	"testing"
	"time"
)

func TestBackoff(t *testing.T) {
	attempts := 0
	for outage := time.Duration(0); outage < time.Hour; attempts++ {
		pause := backoff(attempts)
		if pause <= 0 || pause >= refusalGap || pause > 100*time.Millisecond+outage/7 {
			t.Fatalf("a pause of %v after %v", pause, outage)
		}
		outage += pause
	}
	if attempts > 1300 {
		t.Errorf("%d attempts in an hour", attempts)
	}
}
