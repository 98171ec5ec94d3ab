package client

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/base/rng"
	"tributary/internal/core/table"
	"tributary/job"
	"tributary/layout"
	"tributary/optim"
)

const (
	referenceRows  = 10_000
	referenceDim   = 3
	referenceSteps = 8
)

var (
	topTensor = layout.Tensor{Name: "top", Shape: []int{8, 8}, Init: layout.Init{Kind: layout.Uniform, Scale: 0.5}}
	userInit  = layout.Init{Kind: layout.Normal, Scale: 0.1}
)

// tableJob describes a job with four ranks, the dense tensor top and the table user, which both follow the given rule.
func tableJob(rule string) *job.Spec {
	s := job.Default()
	s.Name, s.Seed, s.Ranks, s.Steps = testJob, 5, 4, referenceSteps
	s.Model, s.Data = job.Model{Kind: "tensors", Tensors: []layout.Tensor{topTensor}}, job.Data{Name: "none"}
	s.Checkpoint.Every = referenceSteps / 2
	hyper := map[string]any{"lr": 0.25}
	s.Optimizer = job.Optimizer{Rule: rule, Hyper: hyper, Schedule: optim.ScheduleSpec{Kind: "cosine"}}
	s.Embeddings = map[string]job.Embedding{"user": {Dim: referenceDim, Rule: rule, Hyper: hyper, Init: userInit}}
	return s
}

// batch returns the ids of a rank and step. Low ids are frequent, so they repeat within and between batches.
func batch(rank int, step uint64) []int64 {
	k := rng.New(1, "batch").With(uint64(rank)).With(step)
	ids := make([]int64, 400)
	for i := range ids {
		ids[i] = int64(math.Pow(referenceRows+1, k.Float64(uint64(i)))) - 1
	}
	return ids
}

// rowGradients returns gradients that depend on the rows that were read.
func rowGradients(rank int, step uint64, rows []float32) []float32 {
	k, g := rng.New(1, "gradient").With(uint64(rank)).With(step), make([]float32, len(rows))
	for i, w := range rows {
		g[i] = float32(k.Float64(uint64(i))-0.5) + float32(0.5*w)
	}
	return g
}

// withTable computes a contribution to a job that tableJob describes.
func (r *rig) withTable(s *Session, work *Work, rank int) Contribution {
	lookups := []Lookup{{Table: "user", IDs: batch(rank, work.Step)}}
	if err := r.lookup(s, work, lookups); err != nil {
		r.t.Fatal(err)
	}
	return Contribution{Examples: float64(1 + rank), Grad: rowGradients(rank, work.Step, work.Params),
		Embeddings: []EmbeddingGrad{{"user", lookups[0].IDs, rowGradients(rank, work.Step, lookups[0].Rows)}}}
}

// withTensor computes the same contribution to a job in which user is a dense tensor.
func (r *rig) withTensor(_ *Session, work *Work, rank int) Contribution {
	ids, user := batch(rank, work.Step), work.Params[r.pipe.Layout.Tensors[1].Offset:]
	var read []float32
	for _, id := range ids {
		read = append(read, user[id*referenceDim:][:referenceDim]...)
	}
	sparse := NewRows(r.pipe.Layout)
	add := func(tensor string, g []float32, row func(i int) int, dim int) {
		for i := range len(g) / dim {
			if err := sparse.Add(tensor, row(i), g[i*dim:][:dim]); err != nil {
				r.t.Fatal(err)
			}
		}
	}
	add("top", rowGradients(rank, work.Step, work.Params[:64]), func(i int) int { return i }, 8)
	add("user", rowGradients(rank, work.Step, read), func(i int) int { return int(ids[i]) }, referenceDim)
	c := Contribution{Examples: float64(1 + rank)}
	c.Grad, c.Runs = sparse.Gradient()
	return c
}

// vectors returns the parameters and then each optimizer state tensor in the job's last checkpoint.
func (r *rig) vectors() [][]float32 {
	names := []string{"params"}
	for _, slot := range r.pipe.Rule.Spec().Slots {
		names = append(names, "slot/"+slot.Name)
	}
	all := make([][]float32, len(names))
	for i, name := range names {
		all[i] = make([]float32, r.pipe.Layout.P)
		for _, s := range r.saved[r.pipe.Steps] {
			if s.Name == name {
				copy(all[i][s.Lo:], s.F32)
			}
		}
	}
	return all
}

// rows returns the rows of the table user in the job's last checkpoint, each followed by its optimizer state.
func (r *rig) rows() map[int64][]float32 {
	rows, user := map[int64][]float32{}, &r.pipe.Tables()[0]
	for _, s := range r.saved[r.pipe.Steps] {
		if at, ok := table.PlaceOf(s.Name); ok && at.List == 0 {
			p, err := user.Decode(at, s.Raw)
			if err != nil {
				r.t.Fatal(err)
			}
			for i := range p.Len() {
				rows[p.ID(i)] = make([]float32, user.StateBytes()/4)
				p.CopyRow(rows[p.ID(i)], i)
			}
		}
	}
	return rows
}

func sameBits(a, b []float32) bool { return slices.Equal(wire.Bytes32(a), wire.Bytes32(b)) }

// equalsDense fails unless the job of r has ended with the parameters and the optimizer state in dense, and only the
// ids that were pushed have a row.
func (r *rig) equalsDense(dense [][]float32) {
	r.t.Helper()
	for i, x := range r.vectors() {
		if !sameBits(x, dense[i][:len(x)]) {
			r.t.Fatalf("vector %d of the dense tensor top differs", i)
		}
	}
	pushed := map[int64]bool{}
	for i := range referenceSteps * r.pipe.Ranks {
		for _, id := range batch(i%r.pipe.Ranks, uint64(i/r.pipe.Ranks)) {
			pushed[id] = true
		}
	}
	rows := r.rows()
	if len(rows) != len(pushed) {
		r.t.Fatalf("the table has %d rows, and %d ids were pushed", len(rows), len(pushed))
	}
	for id := range pushed {
		var want []float32
		for _, x := range dense {
			want = append(want, x[64+id*referenceDim:][:referenceDim]...)
		}
		if !sameBits(rows[id], want) {
			r.t.Fatalf("id %d has the weights and state %v, and in the dense tensor %v", id, rows[id], want)
		}
	}
}

// Rows and their optimizer state equal those of a dense tensor with row-sparse pushes, bit for bit.
func TestTableEqualsDenseTensor(t *testing.T) {
	for _, rule := range []string{"adagrad", "adam_lazy", "ftrl", "sgd"} {
		for _, staleness := range []int{0, 2} {
			s := tableJob(rule)
			s.Staleness, s.Pinned = staleness, staleness > 0
			reference := *s
			reference.Embeddings = nil
			reference.Model.Tensors = []layout.Tensor{topTensor, {Name: "user", Shape: []int{referenceRows, referenceDim}, Init: userInit}}
			r := newRig(t, &reference, 1)
			r.train(referenceSteps, r.withTensor)
			dense := r.vectors()
			for _, s.Shards = range []int{1, 3, 5} {
				for _, workers := range []int{1, 4} {
					t.Run(fmt.Sprintf("%s, staleness %d, %d shards, %d workers", rule, staleness, s.Shards, workers), func(t *testing.T) {
						r := newRig(t, s, workers)
						r.train(referenceSteps, r.withTable)
						r.equalsDense(dense)
					})
				}
			}
			t.Run(fmt.Sprintf("%s, staleness %d, resumed on other shards", rule, staleness), func(t *testing.T) {
				r := newRig(t, s, 2)
				r.train(referenceSteps/2+1, r.withTable)
				r.begin(2, referenceSteps/2)
				r.train(referenceSteps, r.withTable)
				r.equalsDense(dense)
			})
		}
	}
}

// The clipping and the encoding of the dense parameters do not touch the rows.
func TestRowsIgnoreDenseSettings(t *testing.T) {
	run := func(change func(*job.Spec)) *rig {
		s := tableJob("adagrad")
		s.Shards = 3
		change(s)
		r := newRig(t, s, 2)
		r.train(referenceSteps, r.withTable)
		return r
	}
	plain := run(func(*job.Spec) {})
	for name, change := range map[string]func(*job.Spec){
		"clipping": func(s *job.Spec) { s.Optimizer.Clip = optim.ClipSpec{Norm: 0.01} },
		"bfloat16": func(s *job.Spec) { s.Encoding.Push = job.BF16 },
	} {
		r := run(change)
		if name == "clipping" && !r.pipe.Preaggregate {
			t.Errorf("%s: the job does not preaggregate", name)
		}
		if sameBits(r.vectors()[0], plain.vectors()[0]) {
			t.Errorf("%s has no effect on the dense parameters", name)
		}
		rows := r.rows()
		for id, want := range plain.rows() {
			if !sameBits(rows[id], want) {
				t.Fatalf("with %s, id %d has the row %v, want %v", name, id, rows[id], want)
			}
		}
	}
}

// Workers never get the version at which a table is full, whether shards broadcast it or a worker asks for it. The job
// therefore halts at the same step in every run.
func TestFullTableWithholdsItsVersion(t *testing.T) {
	s := tableJob("sgd")
	s.Shards, s.EmbeddingMemory = 1, 1<<10 // No chunk has room for a row, so version 1 is full.
	r := newRig(t, s, 1)
	worker := r.sessions[0]
	r.train(1, r.withTable)
	if !r.shards[0].Applied(0, 0, 0) {
		t.Fatal("step 0 was not applied")
	}
	for _, how := range []string{"a broadcast", "a pull"} {
		if work, ok := r.take(worker); ok {
			t.Fatalf("%s gave the worker step %d on full tables", how, work.Step)
		}
		r.tick()
	}
}
