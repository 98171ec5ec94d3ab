package shard

import (
	"cmp"
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
)

// storyOfFile starts a job with two ranks, 32 parameters that are zero, and SGD at the rate 1. fields are further
// fields of its job file.
func storyOfFile(t *testing.T, shards int, fields string) *story {
	t.Helper()
	spec, err := jobfile.Parse([]byte(`{name: job, ranks: 2, steps: 6, chunk: 8, data: {name: none},
		model: {kind: tensors, tensors: [{name: w, shape: [32], init: {kind: zeros}}]},
		optimizer: {rule: sgd, hyper: {lr: 1, momentum: 0, nesterov: false}}, ` + fields + "}"))
	if err != nil {
		t.Fatal(err)
	}
	spec.Shards = shards
	p, err := plan.Compile(job.NewRecord(spec, nil))
	if err != nil {
		t.Fatal(err)
	}
	p.Window = p.Layout.Chunks() // Tests push one rank after the other.
	s := newStory(t, ConfigOf(&p.Terms, &p.Update, 0), shards)
	s.auto = false
	return s
}

// readFirstShard sends a reader's request to shard 0, and returns the reply. It is zero if there is none.
func (s *story) readFirstShard(h wire.Header, payload []byte) (wire.Header, []byte) {
	h.Job, h.Worker, h.Timeline, h.Epoch = testJob, "reader", cmp.Or(h.Timeline, 1), testEpoch
	h.CRC = cmp.Or(h.CRC, wire.Checksum(payload))
	for _, o := range s.shards[0].Handle(wire.NewMessage(h, payload, nil), s.now) {
		if o.Kind == ToWorker {
			return o.H, slices.Clone(o.Tail)
		}
	}
	return wire.Header{}, nil
}

// reportsOf returns the messages of one kind that the coordinator has received.
func (s *story) reportsOf(kind wire.Kind) []Out {
	return slices.DeleteFunc(slices.Clone(s.coord), func(o Out) bool { return o.H.Kind != kind })
}
