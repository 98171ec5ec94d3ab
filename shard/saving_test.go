package shard

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
	"tributary/layout"
)

// buffered returns the bytes that the shard has copied for checkpoints and not passed to the driver.
func (sh *Shard) buffered() (n int64) {
	for _, c := range sh.checkpoints.pending {
		for _, x := range c.chunks {
			for _, p := range x.copied {
				n += 4 * int64(len(p.F32))
			}
		}
	}
	return n
}

// batched returns a story of one shard that saves chunk by chunk, with the given buffer, to a disk that the test drives.
func batched(t *testing.T, cfg Config, buffer int64) *story {
	cfg.Batch, cfg.Buffer = 1, func() int64 { return buffer }
	s := newStory(t, cfg, 1)
	s.keepCheckpoints = true
	return s
}

// write completes the write that is in progress, and reports whether there was one.
func (s *story) write() bool {
	w := s.shards[0].checkpoints.writing
	if w != nil {
		s.do(0, s.shards[0].CheckpointSaved(w.Cut, s.now))
		s.settle()
	}
	return w != nil
}

// fail fails the write that is in progress, and lets the time pass after which the shard tries again.
func (s *story) fail() {
	id := s.shards[0].checkpoints.writing.Cut
	delete(s.checkpoints, id)
	s.do(0, s.shards[0].CheckpointNotSaved(id, errors.New("disk full")))
	s.tick(resaveEvery)
}

func sameSections(t *testing.T, what string, got, want []snapshot.Section) {
	t.Helper()
	equal := func(a, b snapshot.Section) bool {
		return a.Name == b.Name && a.Range == b.Range && slices.Equal(a.F32, b.F32) && slices.Equal(a.F64, b.F64) && slices.Equal(a.Raw, b.Raw)
	}
	if len(want) == 0 || !slices.EqualFunc(got, want, equal) {
		t.Errorf("%s: %d sections differ from the %d of a checkpoint in one batch", what, len(got), len(want))
	}
}

// The disk takes a batch only when training waits for it. The copies stay within the buffer, a buffer for a whole
// checkpoint lets training pass it, and the checkpoints are the same as with a disk that is always ready.
func TestCheckpointBuffer(t *testing.T) {
	for name, cfg := range cutJobs(t) {
		cfg.RankState = false
		want := newStory(t, cfg, 1)
		for step := range cfg.Steps {
			want.step(step)
		}
		size := want.shards[0].checkpoints.size()
		for _, buffer := range []int64{0, size / 3, size} {
			s, most := batched(t, cfg, buffer), int64(0)
			for step := range cfg.Steps {
				s.step(step)
				if waits := s.version() <= step; step == cfg.CutEvery && waits != (buffer < size) {
					t.Errorf("%s, buffer of %d for %d: the step after the first checkpoint waits: %v", name, buffer, size, waits)
				}
				for most = max(most, s.shards[0].buffered()); s.version() <= step; most = max(most, s.shards[0].buffered()) {
					if !s.write() {
						t.Fatalf("%s, buffer of %d: step %d waits, and nothing is being written", name, buffer, step)
					}
				}
			}
			for s.write() {
			}
			if most > buffer || buffer > 0 && most == 0 {
				t.Errorf("%s: %d bytes were copied, with a buffer of %d", name, most, buffer)
			}
			for id, sections := range want.checkpoints {
				sameSections(t, name, s.checkpoints[id], sections)
			}
		}
	}
}

func TestCheckpointProgress(t *testing.T) {
	cfg := sgdJob(t, 1, 10)
	cfg.CutEvery, cfg.Layout = 1, newLayout(t, 125_000, layout.Tensor{Name: "w", Shape: []int{375_000}}) // 1 MB per chunk, with momentum
	fileWork := ""
	cfg.FileWork = func() string { return fileWork }
	s := batched(t, cfg, 500_000)
	s.step(0)
	s.step(1)
	s.write()
	s.coord = nil
	s.tick(time.Second)
	s.heard(wire.OK, "to write the checkpoint at step 1, because the server's memory leaves the shard a buffer of 500 kB (2 of 3 MB)")
	fileWork = "syncing the file: 1 of 3 MB"
	s.tick(time.Second)
	s.heard(wire.OK, "500 kB (syncing the file: 1 of 3 MB)")
}

// A failed write loses the batches before it. The shard starts over if it still has them. Otherwise it drops the
// checkpoint, and training waits at the next one until that is on disk.
func TestBatchNotSaved(t *testing.T) {
	cfg := sgdJob(t, 1, 10)
	cfg.CutEvery = 2
	want, s := newStory(t, cfg, 1), batched(t, cfg, 1<<20)
	for step := range uint64(5) {
		want.step(step)
		if s.step(step); step == 2 {
			s.write()
			s.fail()
		}
	}
	if s.at(4); s.checkpoints[ledger.CheckpointID{Timeline: 1, Step: 2}] != nil {
		t.Error("the checkpoint at step 2 is written again, although its first chunks have changed")
	}
	for range 3 {
		s.write()
		s.fail()
		s.at(4)
	}
	for s.write() {
	}
	s.at(5)
	id := ledger.CheckpointID{Timeline: 1, Step: 4}
	if sameSections(t, "after failures", s.checkpoints[id], want.checkpoints[id]); !slices.Equal(s.shards[0].checkpoints.unrecorded(), []ledger.CheckpointID{id}) {
		t.Errorf("saved are %v, want %v", s.shards[0].checkpoints.unrecorded(), id)
	}
}

// A checkpoint is restored section by section, in any order and with repetitions, and readers hear of the progress.
func TestLoadInBatches(t *testing.T) {
	for name, cfg := range cutJobs(t) {
		cfg.RankState = false
		s, id := newStory(t, cfg, 1), ledger.CheckpointID{Timeline: 1, Step: 4}
		for step := range id.Step {
			s.step(step)
		}
		sh, parts := New(s.shards[0].cfg), slices.Clone(s.checkpoints[id])
		sh.Start(&ledger.State{N: 1, Timeline: 2, Base: id, Epochs: s.epochs()}, 0)
		parts = slices.DeleteFunc(parts, func(p snapshot.Section) bool { return strings.HasPrefix(p.Name, "residual/") })
		slices.Reverse(parts)
		sh.CheckpointRead(id, parts[:len(parts)/2])
		probe := wire.Header{Kind: wire.Pull, Job: testJob, Timeline: 2, Epoch: testEpoch, Worker: "reader", Point: role.Eval, Probe: 1}
		if outs := sh.Handle(wire.NewMessage(probe, nil, nil), 0); len(outs) != 1 || outs[0].H.Code != wire.ErrBusy || outs[0].H.At == 0 || outs[0].H.At >= outs[0].H.Hi {
			t.Errorf("%s: halfway, a probe is answered with %+v", name, outs)
		}
		sh.CheckpointRead(id, parts)
		if sh.CheckpointLoaded(id, nil, 0); sh.phase != running {
			t.Fatalf("%s: not loaded: %s", name, sh.loadErr.why)
		}
		sameSections(t, name, sh.sections(id.Step), s.shards[0].sections(id.Step))
	}
}

// A step that was committed before a write failed must not copy the rewound checkpoint beyond the buffer.
func TestCommittedStepDropsARewoundCheckpoint(t *testing.T) {
	cfg := sgdJob(t, 1, 10)
	cfg.CutEvery = 1
	s := batched(t, cfg, 0)
	s.step(0)
	s.write()
	s.fail()
	sh := s.shards[0]
	sh.checkpoints.preserve(sh.cfg.Chunks)
	if n := sh.buffered(); n > 0 || len(sh.checkpoints.pending) > 0 {
		t.Errorf("the shard keeps %d checkpoints, with %d bytes of copies", len(sh.checkpoints.pending), n)
	}
}
