package watch

import (
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// page is a viewer that knows nothing but patches.
type page struct {
	mark   Mark
	curves map[string][]Stretch
	events int
}

func (p *page) look(h *History, source uint64) News {
	n := h.Since(p.mark, source)
	if n.Whole {
		*p = page{curves: map[string][]Stretch{}}
	}
	p.mark = n.Next
	for _, x := range n.Patches {
		old := p.curves[x.Curve]
		i := slices.IndexFunc(old, func(s Stretch) bool { return s.From >= x.From })
		if i < 0 {
			i = len(old)
		}
		p.curves[x.Curve] = append(slices.Clone(old[:i]), x.Stretches...)
	}
	p.events += len(n.Events)
	return n
}

// Whatever happens between two looks, patches leave a viewer with what one has that
// looks for the first time; and no spike is lost.
func TestPatches(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h, old := &History{}, &page{}
		timeline, step := uint64(1), uint64(0)
		highest := map[uint64]float64{}
		for range rapid.IntRange(1, 12).Draw(t, "parts") {
			if rapid.Bool().Draw(t, "back") {
				timeline++
				step -= min(step, rapid.Uint64Range(0, 3000).Draw(t, "by"))
			}
			every := rapid.SampledFrom([]uint64{1, 1, 7, 100}).Draw(t, "every")
			for range rapid.IntRange(0, 1500).Draw(t, "steps") {
				step += every
				if c := h.curves["loss"]; c != nil && timeline > h.timeline {
					for s := range highest {
						if s >= step&^(c.Width-1) { // the stretch in which it falls goes whole
							delete(highest, s)
						}
					}
				}
				x := float64(step * 7919 % 1009)
				highest[step] = x
				h.Add("loss", timeline, step, float64(step), x)
			}
			old.look(h, 5)
			fresh := &page{}
			fresh.look(h, 5)
			if len(fresh.curves["loss"]) != len(old.curves["loss"]) {
				t.Fatalf("%d stretches, want %d", len(old.curves["loss"]), len(fresh.curves["loss"]))
			}
			for i, s := range fresh.curves["loss"] {
				o := old.curves["loss"][i]
				if o.change = s.change; o != s {
					t.Fatalf("stretch %d is %+v, want %+v", i, o, s)
				}
			}
		}
		c := h.curves["loss"]
		if c == nil {
			return
		}
		if !c.valid() {
			t.Fatalf("%d stretches of %d steps", len(c.Stretches), c.Width)
		}
		for _, s := range c.Stretches {
			most := math.Inf(-1)
			for at := s.From; at < s.From+c.Width; at++ {
				if x, ok := highest[at]; ok {
					most = max(most, x)
				}
			}
			if s.Max != most || s.Min > s.Mean || s.Mean > s.Max {
				t.Fatalf("%+v, want at most %v", s, most)
			}
		}
	})
}

// One spike in 100,000 steps stays visible, in a bounded answer.
func TestLongRun(t *testing.T) {
	h := &History{}
	size := map[uint64]int{}
	for step := uint64(1); step <= 100_000; step++ {
		x := 1 / float64(step)
		if step == 77_777 {
			x = 1e6
		}
		h.Add("loss", 1, step, float64(step)/100, x)
		if step == 2000 || step == 100_000 {
			b, err := json.Marshal(h.Since(Mark{}, 1))
			if err != nil {
				t.Fatal(err)
			}
			size[step] = len(b)
		}
	}
	spikes := 0
	for _, s := range h.curves["loss"].Stretches {
		if s.Max == 1e6 && s.From <= 77_777 {
			spikes++
		}
	}
	if spikes != 1 {
		t.Errorf("the spike is in %d stretches", spikes)
	}
	if float64(size[100_000]) > 1.2*float64(size[2000]) {
		t.Errorf("bytes by steps: %v", size)
	}
	before := h.Since(Mark{}, 1).Next
	h.Add("loss", 1, 100_001, 1, 1)
	if n := h.Since(before, 1); len(n.Patches) != 1 || len(n.Patches[0].Stretches) != 1 || n.Whole {
		t.Errorf("one more step sends %+v", n)
	}
	if n := h.Since(before, 2); !n.Whole || len(n.Patches[0].Stretches) < 500 {
		t.Errorf("another process sends %d patches", len(n.Patches))
	}
}

// What workers report may be anything; a history stays small, can be sent, and reads back
// as what it was.
func TestKept(t *testing.T) {
	h := &History{}
	for step := range uint64(5000) {
		for i := range 20 {
			h.Add(fmt.Sprint("metric ", i), 1, step, float64(step), math.Sin(float64(step*uint64(i+1)))*math.MaxFloat64)
		}
		h.Add("bad", 1, step, 0, math.NaN())
		h.Add(strings.Repeat("x", 10_000), 1, step, 0, 1)
		kind := Checkpoint
		if step%50 == 0 {
			kind = Moved
		}
		h.Note(Event{Time: time.Unix(int64(step), 0).UTC(), Step: step, Kind: kind, Text: strings.Repeat("é</script>", 1000)})
	}
	if len(h.curves) != MaxCurves || len(h.events) != MaxEvents {
		t.Errorf("%d curves, %d events", len(h.curves), len(h.events))
	}
	if n := slices.IndexFunc(h.events, func(e Event) bool { return e.Kind == Checkpoint }); n < 90 {
		t.Errorf("the oldest checkpoint is event %d: it should have gone before others", n)
	}
	b, err := h.Encode()
	if err != nil || len(b) > MaxStored {
		t.Fatalf("%d bytes, %v", len(b), err)
	}
	got, err := DecodeHistory(b)
	if err != nil {
		t.Fatal(err)
	}
	if len(got.curves) != MaxCurves || len(got.events) == 0 || !reflect.DeepEqual(got.events[len(got.events)-1].Text, h.events[MaxEvents-1].Text) {
		t.Errorf("read back: %d curves, %d events", len(got.curves), len(got.events))
	}
	got.Add("metric 1", 2, 4000, 1, 1) // it goes on, after a rollback
	if c := got.curves["metric 1"]; !c.valid() || c.Stretches[len(c.Stretches)-1].Max != 1 {
		t.Errorf("goes on with %+v", c.Stretches[len(c.Stretches)-1])
	}
}

func FuzzDecodeHistory(f *testing.F) {
	h := &History{}
	for step := range uint64(3000) {
		h.Add("loss", 1, step, 1, float64(step))
	}
	h.Note(Event{Kind: Start, Text: "x"})
	b, err := h.Encode()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		h, err := DecodeHistory(b)
		if err != nil {
			return
		}
		h.Add("loss", 9, 10, 1, 1)
		if _, err := h.Encode(); err != nil {
			t.Error(err)
		}
	})
}

func TestLoss(t *testing.T) {
	var l Loss
	add := func(from, to uint64, x float64) {
		for s := from; s <= to; s++ {
			l.Add(s, x*(1+0.3*math.Sin(float64(s))))
		}
	}
	bad := func(step uint64, text string) {
		t.Helper()
		if b := l.Bad(); (b == nil) != (text == "") || b != nil && (b.Step != step || !strings.Contains(b.Text, text)) {
			t.Errorf("%+v, want %q from step %d", b, text, step)
		}
	}
	add(1, 100, 2)
	add(101, 200, 1)
	bad(0, "")
	add(201, 230, 8)
	bad(201, "more than 3 times")
	add(231, 300, 1)
	bad(0, "")
	l.Add(301, 30) // one spike is none
	add(302, 340, 1)
	bad(0, "")
	l.Add(341, math.NaN())
	l.Add(342, math.Inf(1))
	bad(341, "not finite since step 341")
	l.Back()
	bad(0, "")
	add(341, 400, 1e-6) // next to nothing
	add(401, 500, 1e-3)
	bad(0, "")
	l = Loss{}
	add(1, 100, -5) // a loss that may be negative has no best to multiply
	add(101, 200, 3)
	bad(0, "")
}

func TestVerdict(t *testing.T) {
	for _, c := range []struct {
		s     Status
		level Level
		text  string
	}{
		{Status{State: Running}, Fine, "Nothing is blocking the job"},
		{Status{State: Finished}, Fine, "The job has finished"},
		{Status{State: Running, WaitingFor: &Wait{Text: "ps-2", Seconds: 0.4}}, Fine, "Nothing"},
		{Status{State: Running, WaitingFor: &Wait{Text: "ps-2", Seconds: 9.2}, Slow: &Slow{Worker: "worker-3"}}, Stuck, "Waiting for ps-2, for 9 s now"},
		{Status{State: Running, WaitingFor: &Wait{Kind: ForWorker, Names: []string{"worker-3"}, Text: "worker-3", Seconds: 2}, Slow: &Slow{Worker: "worker-3"}}, Late, "worker-3 is slowing"},
		{Status{State: Running, WaitingFor: &Wait{Kind: ForWorker, Names: []string{"worker-3"}, Text: "worker-3", Seconds: 7}, Slow: &Slow{Worker: "worker-3"}}, Stuck, "Waiting for worker-3, for 7 s"},
		{Status{State: Running, Slow: &Slow{Worker: "worker-3", Share: 0.4}}, Late, "worker-3 is slowing the job down"},
		{Status{State: Running, BadLoss: &BadLoss{7, "The loss"}, Slow: &Slow{}}, Late, "The loss"},
		{Status{State: Halted, Reason: "no", Job: "j"}, Stuck, "Halted: no"},
	} {
		if v := c.s.Verdict(); v.Level != c.level || !strings.Contains(v.Text, c.text) {
			t.Errorf("%+v: %+v, want %q", c.s, v, c.text)
		}
	}
}
