package coord

import (
	"fmt"
	"testing"
	"time"

	"tributary/internal/server/roster"
)

func TestThirdCopiesPostponeExtraCheckpoints(t *testing.T) {
	j := newTimedJob(t, func(c *Config) { c.ExtraAfter, c.ThirdCopy = 30*time.Second, true })
	j.beats = append(j.beats, roster.Beat{Server: ps3, Flags: roster.Copying})
	j.trainTo(35)
	j.beats[2].Files = files(31, 0, 1)
	if j.trainTo(90); j.recorded() != "31 extra" {
		t.Errorf("after copies of three seconds, the checkpoints are %s", j.recorded())
	}
	if j.trainTo(150); len(j.c.led.Cuts) != 2 || j.c.led.Cuts[0].Step != 31 {
		t.Errorf("of %s, the job retains %v", j.recorded(), j.c.led.Cuts)
	}
}

// Only the checkpoint of step 10 gets third copies.
func TestChoiceOfFallback(t *testing.T) {
	for flags, want := range map[roster.Flag]string{0: "[0 10 10 10 10 10 60 70]", roster.LowDisk: "[]"} {
		j := newTimedJob(t, func(c *Config) { c.CutEvery, c.ThirdCopy = 10, true })
		j.beats = append(j.beats, roster.Beat{Server: ps3, Flags: flags, Files: files(10, 0, 1)})
		j.trainTo(85)
		var got []uint64
		for _, d := range j.decided {
			if d.Fallback != nil {
				got = append(got, d.Fallback.Step)
			}
		}
		if fmt.Sprint(got) != want {
			t.Errorf("with the flags %d, the fallbacks are %v, want %s", flags, got, want)
		}
	}
}

func TestLastCheckpointWithTwoCopiesIsRetained(t *testing.T) {
	j := newTimedJob(t, func(c *Config) { c.CutEvery, c.Checkpoints = 20, 2 })
	retains := func(want string) {
		t.Helper()
		var steps []uint64
		for _, id := range j.c.led.Cuts {
			steps = append(steps, id.Step)
		}
		if _, fallsBack := j.c.led.FallbackOfNewest(); fmt.Sprint(steps) != want || fallsBack {
			t.Fatalf("of %s, the job retains %v, want %s; it would fall back: %v", j.recorded(), steps, want, fallsBack)
		}
	}
	j.trainTo(55)
	j.noCopies = true
	j.trainTo(95)
	retains("[40 60 80]")
	j.trainTo(135)
	retains("[40 100 120]")
	j.noCopies = false
	j.trainTo(155)
	retains("[120 140]")
}
