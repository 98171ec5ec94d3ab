package watch

import (
	"encoding/json"
	"math"
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// Who hears the news of a history now and then, over a wire, has what it has: also after
// rollbacks, and when the curves get too long.
func TestMirror(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var h, m History
		var mark Mark
		source, step, timeline := uint64(1), uint64(1), uint64(1)
		listen := func() {
			b, err := json.Marshal(h.Since(mark, source))
			if err != nil {
				t.Fatal(err)
			}
			var n News
			if err := json.Unmarshal(b, &n); err != nil {
				t.Fatal(err)
			}
			if n.Whole {
				m = History{}
			}
			m.Take(&n)
			mark = n.Next
		}
		for range rapid.IntRange(1, 12).Draw(t, "turns") {
			switch rapid.IntRange(0, 5).Draw(t, "what") {
			case 0:
				timeline++
				step = rapid.Uint64Range(1, step).Draw(t, "back to")
			case 1:
				h.Note(Event{Time: time.Unix(int64(step), 0).UTC(), Step: step, Kind: Checkpoint})
			case 2:
				source++ // the coordinator was started again
			default:
				for range rapid.IntRange(1, 1500).Draw(t, "steps") {
					h.Add("loss", timeline, step, float64(step), math.Sqrt(float64(step%7)))
					step++
				}
			}
			if rapid.Bool().Draw(t, "listens") {
				listen()
			}
		}
		listen()
		a, b := h.Since(Mark{}, 1), m.Since(Mark{}, 1)
		if x, y := text(t, a.Patches), text(t, b.Patches); x != y {
			t.Fatalf("the mirror has %.300s, want %.300s", y, x)
		}
		for i := range a.Events {
			a.Events[i].change, b.Events[i].change = 0, 0
		}
		if !reflect.DeepEqual(a.Events, b.Events) {
			t.Fatalf("the mirror has the events %v, want %v", b.Events, a.Events)
		}
	})
}

func text(t *rapid.T, v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
