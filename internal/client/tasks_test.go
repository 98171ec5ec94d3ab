package client

import (
	"math"
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/base/packed"
	"tributary/job"
	"tributary/layout"
)

func onThisMachine(int) (connected, local bool) { return true, true }

// A chunk of several spans and tensors has the bits and checksums of a single pass.
func TestMeanInSpans(t *testing.T) {
	const size = 3*meanSpan + 5
	for _, e := range []wire.Encoding{wire.F32, wire.BF16} {
		s := job.Default()
		s.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "a", Shape: []int{7}}, {Name: "b", Shape: []int{size - 7}}}}
		s.Data = job.Data{Name: "none"}
		s.Chunk, s.Shards, s.Workers, s.Ranks, s.Bundle = 4*meanSpan, 1, 1, 2, 2
		p := newRig(t, s, 1).sessions[0].plan
		p.Push = e
		a, b, mean := make([]float32, size), make([]float32, size), make([]float32, size)
		for i := range mean {
			a[i], b[i], mean[i] = float32(i), float32(5*i), float32(3*i)
		}
		average := func() *chunkTask {
			task := &chunkTask{kind: averaging{}, plan: p, payloads: make([]encodedChunk, 1)}
			for rank, values := range [][]float32{a, b} {
				task.members = append(task.members, &contribution{Contribution: Contribution{Rank: rank, Examples: 1}, tensors: []packed.Vector{packed.Plain(values)}})
			}
			task.run()
			return task
		}
		task, want := average(), e.Append(nil, mean, nil)
		if got := task.payloads[0]; !slices.Equal(got.bytes, want) || got.checksum != wire.Checksum(want) {
			t.Errorf("%v: the payload or its checksum differs", e)
		}
		if !slices.Equal(task.screened[0], []screened{{wire.Checksum(wire.Bytes32(a)), true}, {wire.Checksum(wire.Bytes32(b)), true}}) {
			t.Errorf("%v: the members are screened as %v", e, task.screened)
		}
		a[9], b[9] = math.MaxFloat32, math.MaxFloat32
		if overflows := average().payloads[0].bytes == nil; overflows != (e == wire.BF16) {
			t.Errorf("%v: the largest float32 overflows: %v", e, overflows)
		}
	}
}

// The shards refuse a push without its checksum, which here only a task can compute.
func TestDriverEncodesAndSums(t *testing.T) {
	for _, e := range []job.Encoding{{Push: "f32"}, {Push: "bf16"}, {Push: "int8"}, {Push: "native"}} {
		e.Pull = job.F32
		change := func(s *job.Spec) { s.Encoding = e }
		r := newNativeRig(t, "00", false, change)
		s := r.sessions[0]
		s.cfg.Unsummed = true
		var tasks []*chunkTask
		s.pushes.offloadTasks(func(task *chunkTask) { tasks = append(tasks, task) })
		r.train(1, func(_ *Session, _ *Work, rank int) Contribution { return Contribution{Grad: nativeGradient(rank)} })
		if len(r.pushed) > 0 {
			t.Errorf("%s: the session has pushed %v by itself", e.Push, r.pushed)
		}
		for ; len(tasks) > 0; r.settle() {
			s.pushes.runTask(tasks[len(tasks)-1])
			tasks = tasks[:len(tasks)-1]
			r.send(s.Advance(r.now))
		}
		if !slices.Equal(r.step(nativeGradient), newNativeRig(t, "00", false, change).step(nativeGradient)) {
			t.Errorf("%s: the driver's tasks give other bits", e.Push)
		}
	}
}

func TestMeansForThisMachineAreInBuffers(t *testing.T) {
	x := halfOfBundle(t, 8)
	x.s.cfg.Reaches = func(shard int) (connected, local bool) { return true, shard == 1 }
	outs, err := x.s.Push(Contribution{Rank: 1, Grad: make([]float32, 48)}, x.now)
	pool := &x.s.pushes.buffers
	if err != nil || len(pool.all) != 1 || !slices.Equal(pool.all[0].Data, slices.Repeat([]float32{4}, 16)) {
		t.Fatalf("%d buffers, want one with the means of a shard: %v", len(pool.all), err)
	}
	clear(pool.all[0].Data)
	for _, o := range outs {
		if o.H.Encoding == wire.BundleMean && (wire.ViewFloat32s(o.Tail)[0] == 0) != (o.Shard == 1) {
			t.Errorf("chunk %d is in the wrong memory", o.H.Chunk)
		}
	}
}

func TestBufferOfMeansWaitsForShardsAndTasks(t *testing.T) {
	x := halfOfBundle(t, 8)
	x.s.cfg.Reaches = onThisMachine
	p := &x.s.pushes
	var tasks []*chunkTask
	p.offloadTasks(func(task *chunkTask) { tasks = append(tasks, task) })
	x.push(1, 0)
	carrier, first := tasks[0].members.carrier(), tasks[0].writes[0]
	p.shrinkScope(carrier, onePart)
	if part, _ := p.sharedMean(carrier, 0, 0, 0); part == first {
		t.Error("the mean of a part overwrites the mean of its bundle")
	}
	p.discardAll(ErrNotMine)
	p.reclaimBuffers(nil, &Work{Version: 1})
	if p.buffers.forMeans(len(first.Data), 1, 1) == first {
		t.Error("a buffer is used again while a task writes it")
	}
	for _, task := range tasks {
		p.runTask(task)
	}
	if len(x.s.Buffer(1, 0).Data) != 48 || p.buffers.forMeans(len(first.Data), 1, 1) != first {
		t.Error("the buffer is not kept for the next means")
	}
}
