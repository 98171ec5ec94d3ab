package world

import (
	"math"
	"slices"
	"strings"
	"testing"

	"tributary/objective"
)

// fixed is a model whose scores depend on the observation, and whose own tensors are 0 but for
// the last number, which is 7: so is every value of its critic.
type fixed struct {
	source *Source
	size   float32
}

func (f fixed) Scores(x []float32) (out []float32) {
	for row := range slices.Chunk(x, f.source.Spec().Inputs) {
		for a := range f.source.Outputs() {
			out = append(out, f.size*(float32(a%3)-0.7+row[(a+1)%len(row)]))
		}
	}
	return out
}

func (f fixed) Own() (w []float32) {
	for _, t := range f.source.own {
		w = append(w, make([]float32, t.Len)...)
	}
	return append(w[:max(0, len(w)-1)], 7)
}

func modelsOf(s *Source, size float32) *Models { m := fixed{s, size}; return &Models{m, m, m} }

func advance(t *testing.T, s *Source, before State, rank int, number uint64) State {
	t.Helper()
	state, err := s.Advance(before, modelsOf(s, 1), Moment{Rank: rank, Number: number, Version: 1<<40 + number})
	if err != nil || !state.Holds(number) || state.Version() != 1<<40+number {
		t.Fatal(state[:header], err)
	}
	return state
}

func TestRolloutFollowsFromRankNumberAndState(t *testing.T) {
	for _, name := range []string{"cartpole", "pendulum", "mountaincar", "chain", "tables", "corridor", "tours"} {
		a, b := sourceOf(t, Config{Name: name, Steps: 5}, "ppo"), sourceOf(t, Config{Name: name, Steps: 5}, "ppo")
		first := advance(t, a, nil, 0, 0)
		if slices.Equal(first, advance(t, a, nil, 1, 0)) {
			t.Errorf("%s: two ranks have the same rollout", name)
		}
		second := advance(t, a, first, 0, 1)
		if !slices.Equal(second, advance(t, b, first, 0, 1)) {
			t.Errorf("%s: another worker continues otherwise", name)
		}
		in := a.Spec().Inputs
		left, goesOn := a.view(first)[0].Column("next_observations")[4*in:][:in], a.view(second)[0].Column("observations")[:in]
		if !slices.EqualFunc(left, goesOn, func(x, y float32) bool { return math.Abs(float64(x-y)) < 1e-5 }) {
			t.Errorf("%s: the episode was left at %v and resumes at %v", name, left, goesOn)
		}
	}
}

func TestOnlyTerminationEndsTheFuture(t *testing.T) {
	for name, future := range map[string]float32{"pendulum": 0.99 * 7, "chain": 0} {
		s := sourceOf(t, Config{Name: name, Steps: 210}, "ppo")
		r, last := s.view(advance(t, s, nil, 0, 0))[0], s.Spec().Horizon-1
		if got := r.Column("returns")[last] - r.Column("rewards")[last]; math.Abs(float64(got-future)) > 1e-5 {
			t.Errorf("%s: the last move has the future %v, want %v", name, got, future)
		}
	}
}

func TestEpochHasEachMoveOnceAndReplayTheNewestRollouts(t *testing.T) {
	for _, replay := range []int{0, 2} {
		s := sourceOf(t, Config{Name: "pendulum", Replay: replay}, "cloning")
		var state State
		var sampled, drawn []float32
		for number := range uint64(5) {
			state = advance(t, s, state, 0, number)
			sampled = slices.Concat(s.view(state)[0].Column("actions"), sampled)
		}
		for i := range 4 + 100*replay {
			s.Draw(state, 0, i, 4)
			for row, a := range s.batch.Column("actions") {
				if drawn = append(drawn, a); s.age[row] != float64(slices.Index(sampled, a)/16) {
					t.Fatalf("wrong age %v", s.age[row])
				}
			}
		}
		if slices.Sort(drawn); !slices.Equal(slices.Compact(drawn), slices.Sorted(slices.Values(sampled[:16*(1+replay)]))) {
			t.Errorf("replay %d: other moves were drawn than kept", replay)
		}
	}
}

// Means of 500 episodes lie within four standard errors of the exact returns.
func TestSamplesAgreeWithExactReturns(t *testing.T) {
	for _, c := range []Config{{Name: "chain"}, {Name: "corridor", Hyper: map[string]any{"length": 20}}, {Name: "tables"}, {Name: "tables", Hyper: map[string]any{"kind": "boyan"}}} {
		const n = 500
		s, mean, square := sourceOf(t, c, "ppo"), 0.0, 0.0
		for _, e := range s.World.(Player).Play(fixed{s, 1}, n, 1, false) {
			mean, square = mean+e.Return()/n, square+e.Return()*e.Return()/n
		}
		if want, limit := s.Evaluate(modelsOf(s, 1))[0], 4*math.Sqrt((square-mean*mean)/n); !(math.Abs(mean-want) < limit) {
			t.Errorf("%v: mean %v, want %v ± %v", c, mean, want, limit)
		}
	}
}

// Scores of ±10⁴, far from those that sampled, and equal rewards give finite values.
func TestGuards(t *testing.T) {
	for _, name := range objective.Names() {
		d, _ := objective.Lookup(name)
		if d.Policy == nil || !slices.Contains(d.Columns, "observations") {
			continue
		}
		for _, scale := range []float64{0, 1} {
			c := Config{Name: d.Policy.World, Steps: 9, Hyper: map[string]any{"group": 2, "scale": scale}}
			if name == "ailboost" {
				c.Stored = "moves"
			}
			s := sourceOf(t, c, name)
			s.Store(s.World.(Player).Play(fixed{s, 1}, 1, 0, false)[0])
			state := advance(t, s, nil, 0, 0)
			for size, n := range map[float32]int{1e4: s.Spec().Units, -1e4: s.Spec().Units, 0: 1} {
				x := s.Draw(state, 0, 0, n)
				s.loss.Begin(nil)
				s.loss.At(objective.Moment{Epoch: 100})
				putModel(s.loss.Batch(), "", fixed{s, size}, x, s.own)
				s.Complete(modelsOf(s, 1))
				loss, grads := s.loss.Take(objective.Scores)
				if sum := loss + grads[0].Abs().Sum().Float(); !(math.Abs(sum) < math.MaxFloat32) {
					t.Errorf("%s, scores of %v: %v", name, size, sum)
				}
			}
		}
	}
}

func TestStoredMoves(t *testing.T) {
	s := sourceOf(t, Config{Name: "cartpole", Stored: "moves"}, "cloning")
	played := s.World.(Player).Play(fixed{s, 1}, 2, 0, false)
	var file strings.Builder
	if err := WriteMoves(&file, played); err != nil {
		t.Fatal(err)
	}
	text := file.String()
	for _, form := range []string{text, "sep=,\nMoves; by hand\n\n" + text, strings.ReplaceAll(text, ",-", ",−"), strings.ReplaceAll(text, "\n", "\r"),
		"\ufeff" + strings.NewReplacer(",", ";", ".", ",", "\n", "\r\n;;\r\n").Replace(text)} {
		read, err := s.ReadMoves([]byte(form))
		if !slices.EqualFunc(read, slices.Concat(played...), func(a, b Move) bool {
			return a.Action == b.Action && a.Reward == b.Reward && a.Terminated == b.Terminated &&
				slices.Equal(a.Observation, b.Observation) && slices.Equal(a.Next, b.Next)
		}) {
			t.Errorf("other moves were read than written: %v", err)
		}
	}
	head, _, _ := strings.Cut(text, "\n")
	const rest = ",0,0,0,0,0,0,0,0,0"
	for file, want := range map[string]string{
		"": "no column action", head: "no moves", head + ",observation_4": "observation_4 is one too many", head + "\n1,2": "line 2: 2 cells", "\ntitle\n" + head + "\n1,2": "line 4: 2 cells",
		head + "\n0,2,1,0" + rest: "from 0 to 1", head + "\n0,1,NaN,0" + rest: `line 2: reward is "NaN"`, head + "\n0,1,1,2" + rest: "want 0 or 1",
	} {
		if _, err := s.ReadMoves([]byte(file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
