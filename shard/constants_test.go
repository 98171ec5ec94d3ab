package shard

import (
	"reflect"
	"slices"
	"testing"

	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
)

func constantsIn(sections []snapshot.Section) []snapshot.Section {
	found := slices.DeleteFunc(slices.Clone(sections), func(p snapshot.Section) bool { return !snapshot.IsConstant(p.Name) })
	slices.SortFunc(found, func(a, b snapshot.Section) int { return a.Lo - b.Lo })
	return found
}

func TestConstantsReachEveryCheckpointAndCopyOnce(t *testing.T) {
	cfg := sgdJob(t, 2, 4)
	cfg.CutEvery = 1
	first := newStory(t, cfg, 2)
	first.step(0)
	var want []snapshot.Section
	for ci := range cfg.Layout.Chunks() {
		want = append(want, snapshot.Section{Name: snapshot.ConstantName(ci, 0), Range: cfg.Layout.Chunk(ci), Raw: []byte{byte(ci)}})
	}
	id := ledger.CheckpointID{Timeline: 1, Step: 1}
	for _, shards := range []int{1, 3} {
		s := newStory(t, cfg, shards)
		s.checkpoints = map[ledger.CheckpointID][]snapshot.Section{id: slices.Concat(first.checkpoints[id], want)}
		s.closed = 1
		s.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 2, CutTimeline: 1, Step: 1, Epochs: s.epochs()})
		s.step(1)
		var copied []snapshot.Section
		for _, sh := range s.shards {
			copied = append(copied, sh.Sections(2)...)
		}
		for what, sections := range map[string][]snapshot.Section{"checkpoint": s.checkpoints[ledger.CheckpointID{Timeline: 2, Step: 2}], "copy": copied} {
			if got := constantsIn(sections); !reflect.DeepEqual(got, want) {
				t.Errorf("the %s of %d shards has the constants %v", what, shards, got)
			}
		}
	}
}
