package client

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/job/jobfile"
)

// ringOfFour returns two sessions that serve alternate nodes of a ring, and their first work.
func ringOfFour(t *testing.T) (*rig, [2]Work) {
	spec, err := jobfile.Parse([]byte("{name: job, decentralized: {rule: dsgd, topology: ring, nodes: 4}}"))
	if err != nil {
		t.Fatal(err)
	}
	r := newRig(t, spec, 2, topTensor)
	var works [2]Work
	for i, s := range r.sessions {
		if works[i], _ = r.take(s); !slices.Equal(works[i].Ranks, []int{i, i + 2}) {
			t.Fatalf("worker %d has the nodes %v", i, works[i].Ranks)
		}
	}
	return r, works
}

func TestNodesWaitForAllNeighbours(t *testing.T) {
	r, works := ringOfFour(t)
	messageOf := func(node int) []float32 { return slices.Repeat([]float32{float32(node)}, r.pipe.Layout.P) }
	s := r.sessions[0]
	s.SendRound(&works[0], 1, [][]float32{messageOf(0), messageOf(2)}, r.now)
	outs := r.sessions[1].SendRound(&works[1], 1, [][]float32{messageOf(1), messageOf(3)}, r.now)
	for _, o := range outs {
		if got, err := s.ReceiveRound(&works[0], 1, r.now); got != nil || err != nil || o.Peer != "w0" {
			t.Fatalf("before node %d has reached %s, the round has %d messages: %v", o.H.Rank, o.Peer, len(got), err)
		}
		if got := s.Waiting(r.now + time.Minute); !strings.Contains(got, fmt.Sprint("node ", o.H.Rank)) {
			t.Errorf("without node %d, the session says %q", o.H.Rank, got)
		}
		s.Handle(wire.NewMessage(o.H, o.Tail, nil), r.now)
	}
	got, err := s.ReceiveRound(&works[0], 1, r.now)
	if err != nil || !slices.Equal(got[1], messageOf(1)) || !slices.Equal(got[3], messageOf(3)) {
		t.Errorf("the round does not have the neighbours' messages: %v", err)
	}
}

func TestWorkerThatGainsNodesStartsTheStepAgain(t *testing.T) {
	r, works := ringOfFour(t)
	r.sessions = r.sessions[:1]
	r.assign(0)
	if _, err := r.sessions[0].ReceiveRound(&works[0], 1, r.now); !errors.Is(err, ErrNotMine) {
		t.Errorf("the old work gets %v", err)
	}
	if work, _ := r.take(r.sessions[0]); len(work.Ranks) != 4 {
		t.Errorf("the new work has the nodes %v", work.Ranks)
	}
}

// A round whose messages were discarded must not continue, although the worker has its former nodes again.
func TestWorkerThatBrieflyGainsNodesStartsTheStepAgain(t *testing.T) {
	r, works := ringOfFour(t)
	both, s, message := r.sessions, r.sessions[0], make([]float32, r.pipe.Layout.P)
	r.sessions = both[:1]
	r.assign(0)
	sent := len(s.SendRound(&works[0], 1, [][]float32{message, message}, r.now))
	r.sessions = both
	r.assign(0)
	if _, err := s.ReceiveRound(&works[0], 1, r.now); !errors.Is(err, ErrNotMine) {
		t.Errorf("after sending %d messages, the old work gets %v", sent, err)
	}
	work, _ := r.take(s)
	if outs := s.SendRound(&work, 1, [][]float32{message, message}, r.now); len(outs) != 2 {
		t.Errorf("the new work sends %d messages, want 2", len(outs))
	}
}

func TestDivergedNodeIsReported(t *testing.T) {
	r, _ := ringOfFour(t)
	err := r.push(r.sessions[0], Contribution{Rank: 2, Grad: make([]float32, r.pipe.Layout.P), Loss: math.Inf(1)})
	last := r.toCoord[len(r.toCoord)-1]
	if err == nil || last.Kind != wire.Bad || !strings.Contains(last.Text, "node 2") {
		t.Errorf("the push returns %v, and the coordinator gets %+v", err, last)
	}
}
