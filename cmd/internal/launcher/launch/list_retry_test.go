package launch

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestRetriesWaitForOtherMachines(t *testing.T) {
	var r retries
	var step uint64
	var pauses []time.Duration
	now, steps := time.Now(), func() (uint64, error) { return step, nil }
	for range 7 {
		pause := r.schedule(now)
		pauses = append(pauses, pause/time.Second)
		if r.isDue(now, steps) || r.isDue(now.Add(pause), steps) {
			t.Fatal("it tries again although the job stands")
		}
		step++
		if r.isDue(now.Add(pause-time.Second), steps) {
			t.Fatal("it does not pause")
		}
		if now = now.Add(pause + time.Second); !r.isDue(now, steps) || r.isDue(now, steps) {
			t.Fatal("it does not try exactly once")
		}
	}
	if want := []time.Duration{10, 20, 40, 80, 160, 300, 300}; !slices.Equal(pauses, want) {
		t.Errorf("the pauses are %d, want %d", pauses, want)
	}
	if pause := r.schedule(now.Add(2 * forgiveAfter)); pause != firstRetryPause {
		t.Errorf("after hours of training the pause is %v", pause)
	}
}

func TestSomeFailuresAreFinal(t *testing.T) {
	crash := func(exception string) error {
		return failureOf([]scriptEnd{{err: &scriptError{errors.New("exit status 1"), exception}}}, nil)
	}
	driver, differs := crash("RuntimeError: no driver"), crash("tributary.errors.JobDiffers: other tensors")
	flagged, limited := &Cmd{UntilFinished: true}, &Cmd{UntilFinished: true, MaxRestarts: new(int)}
	got := fmt.Sprint(flagged.retriesAfter(driver), flagged.retriesAfter(differs), limited.retriesAfter(driver), new(Cmd).retriesAfter(driver))
	if got != "true false false false" {
		t.Error(got)
	}
}
