package client

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/base/rng"
	"tributary/job"
	"tributary/layout"
)

const previewChunks = 10

// previewRig runs a job that clips its gradient in step 5, on three workers and two shards.
type previewRig struct {
	*rig
	params   map[uint64]uint32 // by version: the checksum of what the workers trained on
	received map[wire.Kind]int // by the first worker
	lose     func(*wire.Message) bool
}

// newPreviewRig starts the job. The first askers of its workers ask for previews.
func newPreviewRig(t *testing.T, askers int, broadcast bool, change func(*job.Spec)) *previewRig {
	s := job.Default()
	s.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{5, 7}}, {Name: "rare", Shape: []int{9}},
		{Name: "stat", Shape: []int{3}, Buffer: true}, {Name: "out", Shape: []int{3, 11}}}}
	s.Data = job.Data{Name: "none"}
	s.Chunk, s.Shards, s.Window, s.Workers, s.Ranks, s.Steps = 8, 2, 2, 3, 3, 20
	s.Optimizer.Rule, s.Optimizer.Hyper, s.Optimizer.Clip.Norm = "adamw", nil, 10
	if change != nil {
		change(s)
	}
	r := &previewRig{rig: newRig(t, s, 3), params: map[uint64]uint32{}, received: map[wire.Kind]int{}}
	r.pipe.Broadcast = broadcast
	for i, ses := range r.sessions {
		ses.plan.Broadcast = broadcast
		ses.cfg.OverTCP = func(int) bool { return i < askers }
	}
	r.intercept = func(to *Session, m *wire.Message) bool {
		if m.Kind == wire.Preview && !to.cfg.OverTCP(0) {
			t.Errorf("%s got a preview without asking", to.cfg.Worker)
		}
		if to != r.sessions[0] {
			return true
		}
		r.received[m.Kind]++
		return r.lose == nil || !r.lose(m)
	}
	r.begin(2, 0)
	return r
}

// trainUntil takes the steps before end, without any timer.
func (r *previewRig) trainUntil(end uint64) {
	clear(r.received)
	r.train(end, func(_ *Session, work *Work, rank int) Contribution {
		sum := wire.Checksum(wire.Bytes32(work.Params))
		if other, ok := r.params[work.Version]; ok && other != sum {
			r.t.Errorf("the workers differ in version %d", work.Version)
		}
		r.params[work.Version] = sum
		c := Contribution{Grad: make([]float32, len(work.Params)), Examples: float64(1 + rank)}
		for i := range c.Grad {
			c.Grad[i] = float32(rng.New(work.Step, "gradient").With(uint64(rank)).Float64(uint64(i)) - 0.5)
		}
		if work.Step == 5 {
			c.Grad[0] = 1000
		}
		if work.Step%2 == 0 || rank == 0 {
			c.Unused = []int{1}
		}
		return c
	})
}

func TestPreviewsChangeNoBit(t *testing.T) {
	jobs := map[string]func(*job.Spec){
		"bf16 pulls":  func(s *job.Spec) { s.Encoding.Pull = job.BF16 },
		"values too":  func(s *job.Spec) { s.Optimizer.Clip.Value = 100 },
		"bundles":     func(s *job.Spec) { s.Ranks, s.Bundle = 6, 2 },
		"wide window": func(s *job.Spec) { s.Window = 8 }, // Only previews make these shards aggregate early.
		"groups": func(s *job.Spec) {
			s.Optimizer.Groups = []job.Group{{Match: []string{"out"}, Rule: "nadam"}}
		},
	}
	for _, rule := range []string{"sgd", "adam", "adamw", "adam_lazy", "adamax", "nadam", "radam", "adagrad", "adadelta", "rmsprop", "lion"} {
		jobs[rule] = func(s *job.Spec) { s.Optimizer.Rule = rule }
	}
	for name, change := range jobs {
		for _, broadcast := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", broadcast), func(t *testing.T) {
				plain, r := newPreviewRig(t, 0, broadcast, change), newPreviewRig(t, 2, broadcast, change)
				plain.trainUntil(12)
				// A step brings parameters (p), confirmed previews (c), or wrong previews and then parameters (w).
				for step, kind := range "pppccwpppccc" {
					r.trainUntil(uint64(step + 1))
					want := map[rune][2]int{'p': {0, previewChunks}, 'c': {previewChunks, 0}, 'w': {previewChunks, previewChunks}}[kind]
					if name == "lion" && kind == 'w' {
						want[1]-- // It steps by signs, which the clipping changes in all chunks but one.
					}
					if got := [2]int{r.received[wire.Preview], r.received[wire.Params]}; got != want {
						t.Errorf("step %d brought %v previews and parameters, want %v", step, got, want)
					}
				}
				if len(r.params) != 12 || !maps.Equal(r.params, plain.params) {
					t.Errorf("the versions are %v, and %v without previews", r.params, plain.params)
				}
				if s := r.shards[0].Stats(); s.Previewed != 6*5 || s.Confirmed != 5*5 || plain.shards[0].Stats().Previewed != 0 {
					t.Errorf("%d of %d chunks were confirmed", s.Confirmed, s.Previewed)
				}
			})
		}
	}
}

func TestAnotherPreviewIsPulledAtOnce(t *testing.T) {
	plain := newPreviewRig(t, 0, false, nil)
	plain.trainUntil(5)
	for name, spoil := range map[string]func(*wire.Message) (lost bool){
		"lost":    func(*wire.Message) bool { return true },
		"damaged": func(m *wire.Message) bool { m.Tail[0]++; return false },
		"other":   func(m *wire.Message) bool { m.Tail[0]++; m.CRC = wire.Checksum(m.Tail); return false },
	} {
		for _, broadcast := range []bool{false, true} {
			r := newPreviewRig(t, 3, broadcast, nil)
			r.lose = func(m *wire.Message) bool { return m.Kind == wire.Preview && m.Chunk == 1 && spoil(m) }
			if r.trainUntil(5); !maps.Equal(r.params, plain.params) || r.sessions[0].pulls.held(5) == nil {
				t.Errorf("%s preview, broadcast %v: the versions are %v, want %v", name, broadcast, r.params, plain.params)
			}
		}
	}
}

func TestPreviewsAloneCompleteNothing(t *testing.T) {
	r := newPreviewRig(t, 3, false, nil)
	r.lose = func(m *wire.Message) bool { return m.Kind == wire.Confirm }
	r.trainUntil(4)
	first := r.sessions[0]
	if _, ok := r.take(first); ok || !first.pushes.flying(0) || r.received[wire.Preview] != previewChunks {
		t.Fatalf("after %d previews: has work %v, push in flight %v", r.received[wire.Preview], ok, first.pushes.flying(0))
	}
	r.tick()
	if work, ok := r.take(first); !ok || work.Step != 4 {
		t.Error("the worker has not recovered from the lost confirmations")
	}
}

// While step 3 waits for its norm, the previews of version 4 lie where version 2 was.
func TestReadersGetNoPreview(t *testing.T) {
	for _, pull := range []job.EncodingName{job.F32, job.BF16} {
		r := newPreviewRig(t, 3, false, func(s *job.Spec) { s.Encoding.Pull = pull })
		r.tamper = func(m *wire.Message) bool { return m.Kind != wire.Partial || m.Step < 3 }
		r.trainUntil(4)
		for version, want := range map[uint64][]wire.Kind{2: {wire.Ack}, 3: {wire.Params}, 4: nil} {
			h := wire.Header{Kind: wire.Pull, Job: r.pipe.Job, Worker: "reader", Timeline: r.led.Timeline, Epoch: r.led.Epochs[0], Step: version}
			var got []wire.Kind
			for _, o := range r.shards[0].Handle(wire.NewMessage(h, nil, nil), r.now) {
				got = append(got, o.H.Kind)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s: a pull of version %d is answered with the kinds %v, want %v", pull, version, got, want)
			}
		}
	}
}

// The window of the server holds a worker back until the others push. Its probes must not make it push again.
func TestPreviewsUseTheServerWindow(t *testing.T) {
	r := newPreviewRig(t, 3, false, func(s *job.Spec) { s.Window = 8 })
	r.trainUntil(4)
	first, pushes := r.sessions[0], 0
	first.cfg.LANServer = func(int) string { return "server" }
	first.pulls.pace = mostWindows * windowTime
	r.tamper = func(m *wire.Message) bool {
		if m.Kind == wire.Push {
			pushes++
		}
		return true
	}
	if err := r.push(first, Contribution{Step: 4, Version: 4, Grad: make([]float32, r.pipe.Layout.P)}); err != nil {
		t.Fatal(err)
	}
	if r.tick(); pushes != minServerWindow {
		t.Errorf("%d chunks were pushed, want %d", pushes, minServerWindow)
	}
}
