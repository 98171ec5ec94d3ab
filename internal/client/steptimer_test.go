package client

import (
	"slices"
	"testing"
	"time"
)

func TestStepTimer(t *testing.T) {
	const s, m = time.Second, time.Minute
	for name, c := range map[string]struct {
		limit   time.Duration
		earlier []time.Duration // how long the earlier steps took
		gap     time.Duration   // between two looks
		excused bool
		want    []time.Duration // when the stalls come
	}{
		"without the field":       {0, []time.Duration{s}, s, false, []time.Duration{m}},
		"a short timeout":         {5 * s, []time.Duration{s}, s, false, []time.Duration{5 * s}},
		"slow steps":              {30 * m, []time.Duration{20 * s}, s, false, []time.Duration{200 * s, 30 * m}},
		"a validation is unusual": {0, []time.Duration{s, 50 * m, s}, s, false, []time.Duration{m}},
		"the first step":          {5 * s, nil, s, false, []time.Duration{m, 10 * m}},
		"a wait for others":       {5 * s, []time.Duration{s}, s, true, nil},
		"a suspended machine":     {5 * s, []time.Duration{s}, m, false, nil},
	} {
		timer, now := StepTimer{Limit: c.limit}, time.Duration(0)
		hold := func(length, gap time.Duration, excused bool) (stalls []time.Duration) {
			timer.Took(&Work{Ranks: []int{3}}, now)
			for end := now + length; now < end; {
				now += gap
				if stall, due := timer.look(now, s, excused, readyWork{}); due {
					stalls = append(stalls, stall.Held)
					if stall.TimedOut {
						break
					}
				}
			}
			timer.Pushed(3, now)
			return stalls
		}
		for _, length := range c.earlier {
			hold(length, s, false)
		}
		if got := hold(time.Hour, c.gap, c.excused); !slices.Equal(got, c.want) {
			t.Errorf("%s: stalls after %v, want %v", name, got, c.want)
		}
	}
}
