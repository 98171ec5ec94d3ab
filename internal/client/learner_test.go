package client

import (
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/optim"
)

// A job is full only if every stream has a learner of its own.
func TestWhyNoStream(t *testing.T) {
	a, b := ledger.Member{Worker: "a"}, ledger.Member{Worker: "b"}
	for i, view := range [][]ledger.Member{{a, b}, {a, a}, {a, {}}, nil} {
		if text := whyNoStream(view); strings.Contains(text, "more ranks") != (i == 0) {
			t.Errorf("%v: %s", view, text)
		}
	}
}

// People count the passes of a job with fragments, not its rounds.
func TestStepsOfLearners(t *testing.T) {
	s := sessionWith(&plan.Worker{Rule: &optim.Spec{Phases: make([]optim.Phase, 1)}})
	if s.plan.Closing.Fragments = 8; s.updateCount(24) != 3 {
		t.Errorf("24 rounds are %d steps, want 3", s.updateCount(24))
	}
}

// A learner that joins asks for about a second of its downlink at a time.
func TestJoinFollowsTheLink(t *testing.T) {
	l, err := layout.New([]layout.Tensor{{Name: "w", Shape: []int{400}}}, 4)
	if err != nil {
		t.Fatal(err)
	}
	for takes, want := range map[time.Duration]int{8 * time.Second: 1, time.Millisecond: maxChunks} {
		s := sessionWith(&plan.Worker{Terms: protocol.Terms{Layout: l, Shards: 1, Phases: 1}})
		s.plan.Closing.Fragments, s.led.Epochs = 1, []uint64{1}
		k, most := &newLearner(s).down, 0
		for c := range l.Chunks() {
			k.advance()
			most = max(most, len(s.outs)-c)
			s.now += takes
			payload := make([]byte, 16)
			k.take(wire.NewMessage(wire.Header{Kind: wire.Commit, Chunk: uint32(c), Encoding: wire.F32, CRC: wire.Checksum(payload)}, payload, nil))
		}
		if k.behind() || most != want {
			t.Errorf("a chunk takes %v: %d at a time, want %d; behind: %v", takes, most, want, k.behind())
		}
	}
}
