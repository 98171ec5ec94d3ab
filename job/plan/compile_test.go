package plan

import (
	"errors"
	"flag"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/internal/core/aggregate"
	"tributary/internal/core/round"
	"tributary/job"
	"tributary/layout"
	"tributary/optim"
)

var update = flag.Bool("update", false, "rewrite golden files")

// tensorsJob is a job of 100 000 parameters whose workers bring their own
// model.
func tensorsJob(change func(*job.Spec)) *job.Spec {
	s := job.Default()
	s.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{300, 300}}, {Name: "b", Shape: []int{10000}, NoDecay: true}}}
	s.Data = job.Data{Name: "none"}
	s.Optimizer.Rule = "sgd"
	if change != nil {
		change(s)
	}
	return s
}

func compile(t *testing.T, s *job.Spec) *Pipeline {
	t.Helper()
	p, err := Compile(job.NewRecord(s, nil))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// How a step closes follows from the rule and from what the job promises (C3).
func TestModes(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*job.Spec)
		want   round.Closing
	}{
		{"element-wise", func(*job.Spec) {}, round.Closing{}},
		{"sums", func(s *job.Spec) { s.Optimizer.Rule = "lamb" }, round.Closing{Sums: true}},
		{"shrink", func(s *job.Spec) { s.OnLoss = job.Shrink }, round.Closing{Who: round.Decided}},
		{"sums, shrink", func(s *job.Spec) { s.Optimizer.Rule, s.OnLoss = "lamb", job.Shrink }, round.Closing{Who: round.Decided, Sums: true}},
		{"sums, not recomputed", func(s *job.Spec) { s.Optimizer.Rule, s.Recompute = "lamb", false }, round.Closing{Who: round.Decided, Sums: true}},
		{"wait", func(s *job.Spec) { s.OnLoss = job.Wait }, round.Closing{}},
		{"ranks that are not recomputed", func(s *job.Spec) { s.Recompute = false }, round.Closing{Who: round.Decided}},
		{"stale, pinned", func(s *job.Spec) { s.Staleness, s.Pinned = 2, true }, round.Closing{}},
		{"stale, not pinned", func(s *job.Spec) { s.Staleness = 2 }, round.Closing{Who: round.Decided}},
		{"asynchronous", func(s *job.Spec) { s.Staleness = -1 }, round.Closing{Who: round.Each}},
	} {
		p := compile(t, tensorsJob(c.change))
		if p.Closing != c.want || !strings.Contains(p.Explain(), "closing        "+c.want.String()) {
			t.Errorf("%s: closes %v, want %v", c.name, p.Closing, c.want)
		}
		if p.Broadcast == (p.Closing.Who == round.Each) {
			t.Errorf("%s: broadcast %v", c.name, p.Broadcast)
		}
	}
	for _, name := range optim.Names() {
		r, err := optim.New[float32](name, nil)
		if err != nil {
			t.Fatal(err)
		}
		want := round.Closing{}
		if r.Spec().Reductions() > 0 {
			want = round.Closing{Sums: true}
		}
		if p := compile(t, tensorsJob(func(s *job.Spec) { s.Optimizer.Rule = name })); p.Closing != want {
			t.Errorf("%s closes %v, want %v", name, p.Closing, want)
		}
	}
}

// What shards and coordinator are made for is what the job says.
func TestConfigs(t *testing.T) {
	s := tensorsJob(func(s *job.Spec) {
		s.Name, s.Ranks, s.Workers, s.Servers, s.Shards, s.Steps, s.Seed = "big", 6, 3, 2, 5, 77, 9
		s.OnBad, s.OnLoss, s.Window, s.RankState, s.Checkpoint = "null", job.Wait, 3, true, job.Checkpoint{Every: 11, Keep: 4}
		s.Timeouts = job.Timeouts{Worker: job.Duration(3 * time.Second), Start: job.Duration(time.Hour), Retry: job.Duration(time.Second / 4)}
	})
	p := compile(t, s)
	if p.Job != "big" || p.Shards != 5 || p.Ranks != 6 || p.Steps != 77 || p.CutEvery != 11 || !p.RankState || p.Window != 3 || p.Checkpoints != 4 ||
		p.Seed != 9 || !p.NullBad || p.Closing.Atomic() || p.Staleness != 0 || !p.Broadcast || p.LR(1) <= 0 {
		t.Errorf("%+v", p.Terms)
	}
	// A model with fewer chunks than shards asked for has fewer shards.
	small := compile(t, tensorsJob(func(s *job.Spec) { s.Model.Tensors = []layout.Tensor{{Name: "w", Shape: []int{300}}} }))
	if small.Shards != 2 || small.Layout.Chunks() != 2 {
		t.Errorf("300 parameters: %d shards of %d chunks", small.Shards, small.Layout.Chunks())
	}
}

// The windows of all ranks together stay below what a broker queues, and what
// may be staged below the budget; a job beyond it is refused with the sum.
func TestMemory(t *testing.T) {
	for _, ranks := range []int{1, 2, 16, 500, 4096} {
		for _, staleness := range []int{-1, 0, 3} {
			for _, rule := range []string{"sgd", "lamb"} {
				if rule == "lamb" && staleness < 0 {
					continue
				}
				p := compile(t, tensorsJob(func(s *job.Spec) {
					s.Ranks, s.Staleness, s.Pinned, s.Optimizer.Rule, s.MemoryBudget = ranks, staleness, staleness > 0, rule, 1<<50
					s.Model.Tensors = []layout.Tensor{{Name: "w", Shape: []int{1 << 24}}}
				}))
				chunk, perServer := int64(4*p.Layout.ChunkLen), int64(p.perServer())
				staged := chunk
				if rule == "sgd" { // whose contributions may be runs of single parameters
					staged *= 3
				}
				if p.Window < 1 || p.Window > maxCredits || p.Window > 1 && chunk*int64(p.Window)*int64(ranks)*perServer*int64(max(staleness, 0)+1) > inFlight {
					t.Errorf("%d ranks, staleness %d, %s: a window of %d for each of the steps under way", ranks, staleness, rule, p.Window)
				}
				most := int64(ranks) * int64(max(staleness, 0)+1) * staged * int64(p.Layout.Chunks())
				if p.Preaggregate != (rule == "lamb" && (ranks > 2 || staleness > 0)) { // the windows of two ranks hold half of this model
					t.Errorf("%d ranks, staleness %d, %s: aggregates early: %v", ranks, staleness, rule, p.Preaggregate)
				}
				if p.Preaggregate { // only the windows are staged
					most = most / int64(p.Layout.Chunks()) * perServer * int64(p.Window)
				}
				if p.Memory.Staged < staged || p.Memory.Staged > most || p.Closing.Atomic() && p.Memory.Staged < most {
					t.Errorf("%d ranks, staleness %d, %s: %d bytes staged of at most %d", ranks, staleness, rule, p.Memory.Staged, most)
				}
			}
		}
	}
	s := tensorsJob(func(s *job.Spec) { s.Ranks, s.Optimizer.Rule, s.MemoryBudget = 16, "lamb", 4<<20 })
	_, err := Compile(job.NewRecord(s, nil))
	var ps job.Problems
	if !errors.As(err, &ps) || ps[0].Path != "memory_budget" || !strings.Contains(err.Error(), "16 ranks × 1 steps × 8 shards per server × 1 chunks × 32KiB make 4MiB of gradients, ") ||
		!strings.Contains(err.Error(), "budget of 4MiB") {
		t.Errorf("beyond the budget: %v", err)
	}
}

// A step is an update in all that people read, however many pushes it takes.
func TestExplainSteps(t *testing.T) {
	s := tensorsJob(func(s *job.Spec) { s.Optimizer.Rule, s.Steps = "sam", 300 })
	if text := compile(t, s).Explain(); !strings.Contains(text, ": 300 steps,") || strings.Contains(text, "600") {
		t.Errorf("explained:\n%s", text)
	}
}

// Chunks of single numbers, and staleness, take memory that no contribution shows.
func TestMemoryBesideContributions(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*job.Spec)
		want   string
	}{
		{"chunks of one number", func(s *job.Spec) { s.Chunk, s.Ranks = 1, 64 }, "of tables for them"},
		{"staleness", func(s *job.Spec) { s.Staleness, s.Steps, s.Pinned, s.MemoryBudget = 60, 100, true, 64<<20 }, "of older parameters"},
		{"vectors of an aggregation", func(s *job.Spec) { s.Aggregate.Rule, s.Ranks, s.MemoryBudget = "m_config", 32, 64<<20 }, "m_config keeps 34 vectors × 524288 parameters × 4 bytes = 68MiB"},
	} {
		spec := tensorsJob(func(s *job.Spec) { s.Model.Tensors = []layout.Tensor{{Name: "w", Shape: []int{1 << 19}}} })
		if _, err := Compile(job.NewRecord(spec, nil)); err != nil {
			t.Fatal(err)
		}
		c.change(spec)
		_, err := Compile(job.NewRecord(spec, nil))
		var ps job.Problems
		if !errors.As(err, &ps) || ps[0].Path != "memory_budget" || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want that it exceeds the budget because %s", c.name, err, c.want)
		}
	}
}

// Sums that exceed 64 bits exceed every budget too.
func TestMemoryOverflow(t *testing.T) {
	refused := 0
	for _, ranks := range []int{1, 4096} {
		for _, staleness := range []int{0, 1023, 1024} {
			for _, parameters := range []int{1 << 20, 1 << 40} {
				s := tensorsJob(func(s *job.Spec) {
					s.Ranks, s.Staleness, s.Recompute, s.Steps, s.MemoryBudget = ranks, staleness, false, 1<<50, 1<<61
					s.Model.Tensors = []layout.Tensor{{Name: "w", Shape: []int{parameters}}}
				})
				want := float64(ranks) * float64(staleness+1) * float64(parameters) * 12
				p, err := Compile(job.NewRecord(s, nil))
				switch {
				case err != nil && want > 1<<61 && errors.Is(err, job.ErrSpec):
					refused++
				case err != nil || want > 1<<61 || float64(p.Memory.Staged) < want || p.Window < 1 || p.Explain() == "":
					t.Errorf("%d ranks, staleness %d, %d parameters: %v, %+v", ranks, staleness, parameters, err, p)
				}
			}
		}
	}
	if refused != 2 {
		t.Errorf("%d jobs refused, want 2: 4096 ranks of 2^40 parameters at two stalenesses", refused)
	}
}

func TestCompileRefuses(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*job.Record)
		want   error
	}{
		"bad specification":  {func(r *job.Record) { r.Spec.Steps = 0 }, job.ErrSpec},
		"no tensors":         {func(r *job.Record) { r.Tensors = nil }, layout.ErrLayout},
		"hostile shape":      {func(r *job.Record) { r.Tensors = []layout.Tensor{{Name: "w", Shape: []int{math.MaxInt, math.MaxInt}}} }, layout.ErrLayout},
		"a trillion chunks":  {func(r *job.Record) { r.Spec.Chunk, r.Tensors = 1, []layout.Tensor{{Name: "w", Shape: []int{1 << 40}}} }, layout.ErrLayout},
		"owners of nothing":  {func(r *job.Record) { r.Owners = []string{"a"} }, job.ErrRecord},
		"rule nobody knows":  {func(r *job.Record) { r.Spec.Optimizer.Rule = "magic" }, job.ErrSpec},
		"sums, asynchronous": {func(r *job.Record) { r.Spec.Optimizer.Rule, r.Spec.Staleness = "lamb", -1 }, job.ErrSpec},
	} {
		r := job.NewRecord(tensorsJob(nil), nil)
		c.change(r)
		if _, err := Compile(r); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

// What explain says is part of the interface: these pages are read before they
// change.
func TestExplain(t *testing.T) {
	for name, change := range map[string]func(*job.Spec){
		"streaming": func(*job.Spec) {},
		"reduction": func(s *job.Spec) { s.Optimizer.Rule, s.Ranks, s.Servers = "lamb", 16, 3 },
		"decision": func(s *job.Spec) {
			s.OnLoss, s.Recompute, s.OnBad, s.Checkpoint.Every, s.Optimizer.Schedule.Kind = job.Shrink, false, "null", 0, "cosine"
		},
		"backups":      func(s *job.Spec) { s.Replicas, s.Servers = 2, 3 },
		"aggregates":   func(s *job.Spec) { s.Replicas, s.Servers, s.Ranks, s.Optimizer.Rule = 2, 3, 4, "adamw" },
		"stale":        func(s *job.Spec) { s.Staleness, s.OnLoss, s.Level = 2, job.Wait, "durable" },
		"asynchronous": func(s *job.Spec) { s.Staleness, s.Aggregate.By = -1, "uniform" },
		"aggregation": func(s *job.Spec) {
			s.Aggregate = aggregate.Config{Rule: "centered_clipping", Clip: 10}
		},
		"groups": func(s *job.Spec) {
			s.Optimizer.Rule, s.Optimizer.Clip = "lamb", optim.ClipSpec{Value: 1, Adaptive: 0.01, Norm: 1}
			s.Optimizer.NoDecay, s.Optimizer.Groups = []string{"w"}, []job.Group{{Match: []string{"b*"}, Rule: "adamw"}}
		},
	} {
		p := compile(t, tensorsJob(change))
		got := p.Explain() + "\n" + p.Tensors()
		file := filepath.Join("testdata", "explain", name+".txt")
		if *update {
			if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(got), 0o644)); err != nil {
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if got != string(want) {
			t.Errorf("%s:\n%s\nwant\n%s", name, got, want)
		}
	}
}

func TestRecord(t *testing.T) {
	r := job.NewRecord(tensorsJob(func(s *job.Spec) { s.Optimizer.Hyper = map[string]any{"momentum": 0.9, "nesterov": true} }), nil)
	r.Owners, r.Coordinator, r.Submission = slices.Repeat([]string{"ps-1"}, 8), "ps-1", 7
	b, err := r.Encode()
	if err != nil {
		t.Fatal(err)
	}
	got, err := job.DecodeRecord(b)
	if err != nil {
		t.Fatal(err)
	}
	a, err := got.Encode()
	if err != nil || string(a) != string(b) {
		t.Errorf("%s\nbecame\n%s", b, a)
	}
	if x, y := compile(t, r.Spec), compile(t, got.Spec); x.Explain() != y.Explain() {
		t.Errorf("%s\nbecame\n%s", x.Explain(), y.Explain())
	}
	for name, text := range map[string]string{
		"nothing":           ``,
		"null":              `null`,
		"no specification":  `{"name":"job","numerics":3}`,
		"another name":      strings.Replace(string(b), `"name":"job"`, `"name":"jab"`, 1),
		"too many owners":   strings.Replace(string(b), `"owners":[`, `"owners":[`+strings.Repeat(`"",`, 1<<14), 1),
		"too long":          `{"name":"` + strings.Repeat("x", 8<<20) + `"}`,
		"half":              string(b[:len(b)/2]),
		"something else":    `[]`,
		"two":               string(b) + string(b),
		"a word for number": strings.Replace(string(b), `"steps":300`, `"steps":"many"`, 1),
	} {
		if r, err := job.DecodeRecord([]byte(text)); !errors.Is(err, job.ErrRecord) {
			t.Errorf("%s: %+v, %v", name, r, err)
		}
	}
}

// A record comes from a peer: whatever is in it, reading and compiling it ends
// with a pipeline that can be explained, or with an error.
func FuzzRecord(f *testing.F) {
	for _, change := range []func(*job.Spec){nil, func(s *job.Spec) { s.Optimizer.Rule = "lamb" }, func(s *job.Spec) { s.Staleness = -1 }} {
		b, err := job.NewRecord(tensorsJob(change), nil).Encode()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := job.DecodeRecord(b)
		if err != nil {
			if !errors.Is(err, job.ErrRecord) {
				t.Fatal(err)
			}
			return
		}
		if _, err := r.Encode(); err != nil {
			t.Fatal(err)
		}
		p, err := Compile(r)
		if err != nil {
			if !errors.Is(err, job.ErrSpec) && !errors.Is(err, job.ErrRecord) && !errors.Is(err, layout.ErrLayout) {
				t.Fatalf("%T %v", err, err)
			}
			return
		}
		if p.Window < 1 || p.Memory.Staged < 0 || p.Shards < 1 || p.Explain() == "" || p.Tensors() == "" {
			t.Fatalf("compiled to %+v", p)
		}
		p.LR(1)
		p.LR(p.Steps)
	})
}

// Users count updates; shards, coordinator and cuts the phases of them.
func TestPhasesOfAJob(t *testing.T) {
	p := compile(t, tensorsJob(func(s *job.Spec) {
		s.Optimizer.Rule, s.Steps, s.Checkpoint.Every = "sam", 30, 10
	}))
	if p.Steps != 60 || p.Phases != 2 || p.CutEvery != 20 {
		t.Errorf("%d steps in %d phases with a cut every %d", p.Steps, p.Phases, p.CutEvery)
	}
	s := job.Default()
	s.Optimizer.Rule, s.Eval.Every = "sam", 7
	if p, err := Compile(job.NewRecord(s, tensorsJob(nil).Model.Tensors)); err != nil || p.EvalEvery != 14 {
		t.Errorf("want an evaluation every 14 steps: %v", err)
	}
}

// Only workers that may name runs of parameters can, and only their jobs pay for
// the memory that runs may take.
func TestSparse(t *testing.T) {
	for _, c := range []struct {
		name string
		spec *job.Spec
		want bool
	}{
		{"tensors", tensorsJob(nil), true},
		{"tensors, momentum", tensorsJob(func(s *job.Spec) { s.Optimizer.Hyper = map[string]any{"momentum": 0.9} }), false},
		{"tensors, bf16", tensorsJob(func(s *job.Spec) { s.Encoding.Push = job.BF16 }), false},
		{"tensors, adamw", tensorsJob(func(s *job.Spec) { s.Optimizer.Rule = "adamw" }), false},
		{"a network", func() *job.Spec { s := job.Default(); s.Optimizer.Rule = "adagrad"; return s }(), false},
		{"a sparse model", func() *job.Spec { s := job.Default(); s.Optimizer.Rule, s.Model.Kind = "adagrad", "sparse"; return s }(), true},
	} {
		p, err := Compile(job.NewRecord(c.spec, tensorsJob(nil).Model.Tensors))
		if err != nil {
			t.Fatal(err)
		}
		if p.Dense == c.want || (p.stagedBytes() > p.chunkBytes()) != c.want {
			t.Errorf("%s: dense %v, %v of %v", c.name, p.Dense, p.stagedBytes(), p.chunkBytes())
		}
	}
}

// The files of TestExplain have the conditions on a script, which a built-in worker meets by itself.
func TestExplainOfABuiltInModelNamesNoScript(t *testing.T) {
	p := compile(t, tensorsJob(func(*job.Spec) {}))
	p.Spec.Model.Kind = job.Default().Model.Kind
	if got := strings.Join(p.reproducible(), "\n"); !strings.HasPrefix(got, "yes, bit for bit") || strings.Contains(got, "script") {
		t.Error(got)
	}
}

func TestExplainNamesTheSchedule(t *testing.T) {
	p := compile(t, tensorsJob(func(s *job.Spec) {
		s.Optimizer.Schedule.Kind, s.Optimizer.Schedule.Warmup, s.Optimizer.Schedule.Min = "cosine", 5, 1e-4
	}))
	if want := "cosine rate down to 0.0001 after a warm-up of 5 updates → publish"; !strings.Contains(p.Explain(), want) {
		t.Errorf("explain lacks %q:\n%s", want, p.Explain())
	}
}

// The servers know neither the rate of an optimizer in the workers nor the size of its state.
func TestExplainOfAnOptimizerInTheWorkers(t *testing.T) {
	text := compile(t, tensorsJob(func(s *job.Spec) { s.Optimizer = job.Optimizer{Rule: optim.External} })).Explain()
	for part, want := range map[string]bool{
		"the workers' optimizer → publish": true, "which these figures omit": true,
		"constant rate": false, "kB of optimizer state": false,
	} {
		if strings.Contains(text, part) != want {
			t.Errorf("explain has %q: %v, want %v:\n%s", part, !want, want, text)
		}
	}
}
