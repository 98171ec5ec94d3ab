package training

import (
	"math"
	"slices"
	"testing"

	"tributary/cmd/internal/bridge/attach"
	"tributary/comm/wire"
	"tributary/internal/base/packed"
	"tributary/internal/client"
	"tributary/job"
)

func TestLauncherLearnsOfAPushThatIsNotFinite(t *testing.T) {
	healthy, broken := []float32{1, 2}, []float32{1, float32(math.NaN())}
	metric := &reportRequest{Value: number(math.Inf(1))}
	for name, c := range map[string]struct {
		q      any
		err    error
		pushed []float32
		tells  bool
	}{
		"a refusal":                     {err: wire.ErrNotFinite, tells: true},
		"a halt that overtakes it":      {err: client.ErrHalted, pushed: broken, tells: true},
		"a halt because of another":     {err: client.ErrHalted, pushed: healthy},
		"a metric":                      {q: metric, err: wire.ErrNotFinite},
		"a push that has not been used": {err: client.ErrNotMine, pushed: broken},
	} {
		s := unconnected(Options{Journal: newJournal(t)}).loop
		s.record, s.rankLoad.update, s.pushed = &job.Record{Name: "j"}, 14, []packed.Vector{packed.Plain(healthy), packed.Plain(c.pushed)}
		s.noteNotFinite(c.q, c.err)
		if got := s.Journal.Entries(); slices.Equal(got, []attach.Entry{{Event: attach.NotFinite, Job: "j", Step: 13}}) != c.tells || !c.tells && got != nil {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
