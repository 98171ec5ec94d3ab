package client

import (
	"errors"
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/optim"
)

// pushesAlone returns the part without a session. The application computes step 3 of rank 0, and the job's only shard
// has four chunks and a window of two.
func pushesAlone(t *testing.T) *pushes {
	l, err := layout.New([]layout.Tensor{{Name: "w", Shape: []int{16}}}, 4)
	if err != nil {
		t.Fatal(err)
	}
	terms := protocol.Terms{Layout: l, Shards: 1, Ranks: 1, Steps: 10, Window: 2}
	c := &core{cfg: SessionConfig{Retry: retry}, plan: &plan.Worker{Terms: terms, Streaming: true, Rule: ruleOf(optim.Grad)}}
	c.divideChunks()
	ranks := &rankSet{core: c, served: map[int]*rankState{}}
	ranks.served[0] = &rankState{set: ranks, known: true, issued: true, next: 3}
	p := &pushes{core: c, ranks: ranks, pulls: &pulls{core: c}, validator: &validator{core: c}, encoder: &encoder{core: c}}
	p.resetCredit()
	return p
}

func TestPushes(t *testing.T) {
	ack := func(level wire.Level, chunks ...uint32) func(*pushes) {
		return func(p *pushes) {
			for _, ci := range chunks {
				p.handleAccepted(&wire.Message{Header: wire.Header{Step: 3, Chunk: ci, Role: optim.Grad, Level: level}})
			}
		}
	}
	refuse := func(code wire.Code) func(*pushes) {
		return func(p *pushes) { p.handleRefusal(&wire.Message{Header: wire.Header{Step: 3, Code: code}}) }
	}
	holdsOnlyChunk0 := func(p *pushes) {
		p.handleArrived(&wire.Message{Header: wire.Header{Step: 3, Seq: p.seq}, Tail: []byte{1, 0}})
	}
	for _, c := range []struct {
		name    string
		event   func(*pushes) // happens while chunks 0 and 1 are in flight
		sent    []uint32
		outcome string
	}{
		{"the window is full", func(*pushes) {}, nil, ""},
		{"a staged chunk returns its credit", ack(wire.LevelStaged, 0), []uint32{2}, ""},
		{"a repeated acknowledgement returns none", ack(wire.LevelApplied, 0, 0), []uint32{2}, ""},
		{"all chunks are staged", ack(wire.LevelStaged, 0, 1, 2, 3), nil, ""},
		{"all chunks are applied", ack(wire.LevelApplied, 0, 1, 2, 3), nil, "applied"},
		{"a probe finds a lost chunk", func(p *pushes) { p.probe(p.flight.all[0]); holdsOnlyChunk0(p) }, []uint32{1}, ""},
		{"a probe from before the push proves nothing", holdsOnlyChunk0, nil, ""},
		{"the shard is busy", refuse(wire.ErrBusy), nil, ""},
		{"the step has committed without it", refuse(wire.ErrLate), nil, "not mine"},
		{"its rank moves", func(p *pushes) { p.discardRank(0) }, nil, "not mine"},
		{"another rank moves", func(p *pushes) { p.discardRank(1) }, nil, ""},
		{"the job returns to its step", func(p *pushes) { p.reset(3) }, nil, "rewound"},
		{"the job returns to the next step", func(p *pushes) { p.reset(4) }, nil, "applied"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p, outcome := pushesAlone(t), ""
			free := func(err error) {
				switch rewound := (*Rewound)(nil); {
				case errors.As(err, &rewound):
					outcome += "rewound"
				case errors.Is(err, ErrNotMine):
					outcome += "not mine"
				case err == nil:
					outcome += "applied"
				}
			}
			if err := p.begin(Contribution{Step: 3, Grad: make([]float32, 16), Free: free}, allValues); err != nil {
				t.Fatal(err)
			}
			p.pushChunks()
			c.event(p)
			p.beginCall(0)
			p.dropDone()
			p.pushChunks()
			var sent []uint32
			for _, o := range p.outs {
				sent = append(sent, o.H.Chunk)
			}
			if !slices.Equal(sent, c.sent) || outcome != c.outcome {
				t.Errorf("sent %v with the outcome %q, want %v and %q", sent, outcome, c.sent, c.outcome)
			}
		})
	}
}
