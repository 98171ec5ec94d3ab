package table

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"tributary/internal/base/role"
	"tributary/internal/core/snapshot"
	"tributary/layout"
	"tributary/optim"
)

const testSeed = 7

var testChunk = layout.Range{Lo: 8, Hi: 12}

func newTable(t testing.TB, rule string, dim int, expire uint64) *Table {
	t.Helper()
	hyper := map[string]any{"lr": 0.1}
	if rule == "adagrad" {
		hyper["initial_accumulator_value"] = 0.25
	}
	r, err := optim.New[float32](rule, hyper)
	if err != nil || !Supports(r.Spec()) {
		t.Fatalf("rule %s cannot update rows: %v", rule, err)
	}
	return &Table{Name: "user", Dim: dim, Init: layout.Init{Kind: layout.Normal, Scale: 0.5}, Expire: expire, Rule: r, LR: 0.1, JobLR: 0.1}
}

// push updates b with the given gradients, and returns the result of Update.
func push(b *Bucket, ids []int64, grads []float32, s *Scratch) int {
	var k optim.Step
	b.table.Prepare(&k, b.Version()+1, 0.1)
	return b.Update(ids, &k, func(g []float32, lo, _ int) { copy(g, grads[lo*b.table.Dim:]) }, s)
}

// plainRow is a row of the plain model.
type plainRow struct {
	weights []float32
	slots   [][]float32
	idle    uint64 // updates since its last push
}

// plainStep is the plain model of a bucket: it returns a whole new map for update n, and deletes rows when they expire.
func plainStep(t *Table, before map[int64]plainRow, n uint64, ids []int64, grads []float32) map[int64]plainRow {
	after := map[int64]plainRow{}
	for id, row := range before {
		if row.idle++; t.Expire == 0 || row.idle < t.Expire {
			after[id] = row
		}
	}
	k := optim.Step{T: n, LR: 0.1}
	t.Rule.Prepare(0, &k)
	for i, id := range ids {
		old, exists := before[id]
		if !exists {
			old.weights = make([]float32, t.Dim)
			t.InitRow(testSeed, id, old.weights)
			for _, slot := range t.Rule.Spec().Slots {
				old.slots = append(old.slots, slices.Repeat([]float32{float32(slot.Init)}, t.Dim))
			}
		}
		row := plainRow{weights: make([]float32, t.Dim)}
		for _, slot := range old.slots {
			row.slots = append(row.slots, slices.Clone(slot))
		}
		span := optim.Span[float32]{Tensor: &optim.TensorState{Info: &layout.Tensor{}}, W: old.weights, Out: row.weights, Slots: row.slots}
		span.G[role.Grad] = slices.Clone(grads[i*t.Dim : (i+1)*t.Dim])
		t.Rule.Apply(0, &k, &span)
		after[id] = row
	}
	return after
}

// comparePlain fails unless every readable version of b has the rows of the plain model's version.
func comparePlain(t *testing.T, b *Bucket, plain []map[int64]plainRow, ids []int64) {
	t.Helper()
	dim := b.table.Dim
	got, found, want := make([]float32, len(ids)*dim), make([]bool, len(ids)), make([]float32, dim)
	for v := b.Oldest(); v <= b.Version(); v++ {
		for _, evaluation := range []bool{false, true} {
			b.Read(v, ids, got, evaluation, found)
			for i, id := range ids {
				row, exists := plain[v][id]
				if clear(want); exists {
					copy(want, row.weights)
				} else if !evaluation {
					b.table.InitRow(testSeed, id, want)
				}
				if got := got[i*dim : (i+1)*dim]; found[i] != exists || !slices.Equal(got, want) {
					t.Fatalf("version %d of %d, evaluation %v: id %d reads as %.4v (found %v), want %.4v (%v)", v, b.Version(), evaluation, id, got, found[i], want, exists)
				}
			}
		}
	}
	live := slices.Sorted(maps.Keys(plain[b.Version()]))
	if !slices.Equal(b.IDs(), live) || b.Rows() != int64(len(live)) || b.Bytes() != b.Rows()*b.table.RowBytes() {
		t.Fatalf("version %d has %d rows in %d bytes with the ids %v, want %v", b.Version(), b.Rows(), b.Bytes(), b.IDs(), live)
	}
	needed := map[int64]plainRow{}
	for _, rows := range plain[b.Oldest():] {
		maps.Copy(needed, rows)
	}
	if b.index.used != len(needed) {
		t.Fatalf("version %d stores %d rows, and its readable versions have %d", b.Version(), b.index.used, len(needed))
	}
}

func restore(b *Bucket, v uint64, sections []snapshot.Section) error {
	r := b.NewRestorer(v)
	for _, s := range sections {
		r.Add(s)
	}
	return r.Finish()
}

// TestPlainModel compares two buckets with the plain model after every step of random pushes. One of them is restored
// from its checkpoint at random steps, and both must always write the same checkpoint.
func TestPlainModel(t *testing.T) {
	arena := NewArena(func(n int) []float32 { return make([]float32, n) })
	for seed := range uint64(64) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 1))
			dim, staleness, steps := 1+r.IntN(5), r.IntN(3), 60
			if seed%16 == seed/16 { // Rows this long need several spans, pages and pieces.
				dim, steps = 1500, 12
			}
			table := newTable(t, []string{"adagrad", "adam_lazy", "ftrl", "sgd"}[seed%4], dim, uint64(r.IntN(8)))
			versions := 2*staleness + 2
			if staleness == 0 && r.IntN(3) == 0 {
				versions = 1 // as in an asynchronous job
			}
			all := []int64{math.MinInt64, math.MaxInt64, -1, 0}
			for len(all) < 90 {
				all = append(all, int64(r.Uint64()))
			}
			steady, restarted := NewBucket(table, testSeed, versions), arena.NewBucket(table, testSeed, versions)
			plain := []map[int64]plainRow{{}}
			var scratch Scratch
			for range steps {
				share := r.Float64() - 0.1 // Some steps push nothing.
				ids := slices.DeleteFunc(slices.Clone(all), func(int64) bool { return r.Float64() > share*share*share })
				slices.Sort(ids)
				grads := make([]float32, len(ids)*dim)
				for i := range grads {
					grads[i] = r.Float32() - 0.5
				}
				plain = append(plain, plainStep(table, plain[len(plain)-1], uint64(len(plain)), ids, grads))
				if push(steady, ids, grads, &scratch) >= 0 || push(restarted, ids, grads, &scratch) >= 0 {
					t.Fatal("a row is not finite")
				}
				v, sections := steady.Version(), restarted.AppendSections(nil, testChunk, staleness)
				if !reflect.DeepEqual(sections, steady.AppendSections(nil, testChunk, staleness)) {
					t.Fatalf("version %d: the checkpoints differ", v)
				}
				if r.IntN(6) == 0 {
					sections = append(sections, sections[0], snapshot.Section{Name: "table/item/0/0"}, snapshot.Section{Name: "params"})
					r.Shuffle(len(sections), func(i, j int) { sections[i], sections[j] = sections[j], sections[i] })
					if err := restore(restarted, v, sections); err != nil || restarted.Oldest() != v-min(v, uint64(staleness)) {
						t.Fatalf("version %d: restored back to version %d: %v", v, restarted.Oldest(), err)
					}
				}
				if want := v - min(v, uint64(versions-1)); steady.Oldest() != want || steady.Has(v+1) {
					t.Fatalf("version %d: the oldest version is %d, want %d", v, steady.Oldest(), want)
				}
				comparePlain(t, steady, plain, all)
				comparePlain(t, restarted, plain, all)
			}
		})
	}
}

func TestInitialRowsAreThoseOfADenseTensor(t *testing.T) {
	for _, kind := range []layout.InitKind{layout.Zeros, layout.Constant, layout.Uniform, layout.Normal} {
		table := Table{Name: "user", Dim: 3, Init: layout.Init{Kind: kind, Scale: 0.5}}
		l, err := layout.New([]layout.Tensor{{Name: "user", Shape: []int{10, 3}, Init: table.Init}}, 0)
		if err != nil {
			t.Fatal(err)
		}
		want, got := make([]float32, l.P), make([]float32, l.P)
		l.InitParams(testSeed, layout.Range{Hi: l.P}, want)
		for id := range int64(10) {
			table.InitRow(testSeed, id, got[3*id:3*id+3])
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", kind, got, want)
		}
	}
}

func TestUpdateNamesTheFirstRowThatIsNotFinite(t *testing.T) {
	const dim = 1000
	for name, bad := range map[string]float32{"weight": float32(math.NaN()), "state": 1e30} {
		grads := make([]float32, 10*dim)
		grads[6*dim+5], grads[7*dim], grads[9*dim] = bad, bad, bad
		if got := push(NewBucket(newTable(t, "adagrad", dim, 0), 1, 2), []int64{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}, grads, &Scratch{}); got != 6 {
			t.Errorf("%s: got row %d, want 6", name, got)
		}
	}
}

// A stream of new ids must reuse the memory of expired rows.
func TestExpiredRowsMakeRoom(t *testing.T) {
	b := NewBucket(newTable(t, "sgd", 1, 5), 1, 2)
	var scratch Scratch
	for id := int64(0); id < 3000; id += 3 {
		push(b, []int64{id, id + 1, id + 2}, []float32{1, 1, 1}, &scratch)
	}
	if b.Rows() != 15 || b.rows.end > 21 || len(b.index.entries) > 42 {
		t.Errorf("%d rows take %d positions and %d entries, want 15 in at most 21 and 42", b.Rows(), b.rows.end, len(b.index.entries))
	}
}

// Two ids with the same hash in the index must keep separate rows.
func TestHashCollision(t *testing.T) {
	seen := map[uint32]int64{}
	id := int64(1)
	for ; seen[hashOf(id)] == 0; id++ {
		seen[hashOf(id)] = id
	}
	ids := []int64{seen[hashOf(id)], id}
	table := newTable(t, "sgd", 1, 2)
	b, plain := NewBucket(table, testSeed, 1), []map[int64]plainRow{{}}
	for n, pushed := range [][]int64{ids[:1], ids[1:], ids[1:], ids, ids[:1], nil, nil} {
		push(b, pushed, []float32{1, 2}, &Scratch{})
		plain = append(plain, plainStep(table, plain[n], uint64(n+1), pushed, []float32{1, 2}))
		comparePlain(t, b, plain, ids)
	}
}

// The limit on a job's memory relies on RowBytes being an upper bound, apart from one page in each bucket.
func TestRowBytesBoundsMemory(t *testing.T) {
	for _, expire := range []uint64{0, 1000} {
		b := NewBucket(newTable(t, "adagrad", 16, expire), 1, 2)
		ids, grads := make([]int64, 500), make([]float32, 500*16)
		for step := range 40 {
			for i := range ids {
				ids[i] = int64(step*len(ids) + i)
			}
			push(b, ids, grads, &Scratch{})
			held := 8 * cap(b.index.entries)
			for _, p := range b.rows.list {
				held += idBytes*cap(p.ids) + 4*cap(p.values) + ageBytes*cap(p.ages)
			}
			if most := b.Bytes() + b.table.RowBytes()<<b.rows.shift; int64(held) > most {
				t.Fatalf("%d rows hold %d bytes, want at most %d", b.Rows(), held, most)
			}
		}
	}
}

// Checkpoints depend on these values.
func TestBucketOfNeverChanges(t *testing.T) {
	var got []int
	for _, id := range []int64{math.MinInt64, -1, 0, 1, 2, 1 << 32, math.MaxInt64} {
		got = append(got, BucketOf(id, 1000))
	}
	if want := []int{446, 267, 0, 255, 111, 626, 714}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestBucketOfSpreadsRegularIDs(t *testing.T) {
	const chunks, each = 64, 1000
	for _, stride := range []int64{1, -1, chunks, 1 << 20, 1 << 32, 1 << 47} {
		counts := make([]int, chunks)
		for i := range int64(chunks * each) {
			counts[BucketOf(i*stride, chunks)]++
		}
		if lo, hi := slices.Min(counts), slices.Max(counts); lo < 850 || hi > 1150 {
			t.Errorf("stride %d: the buckets have %d to %d ids, want about %d", stride, lo, hi, each)
		}
	}
}

func TestRateFollowsTheSchedule(t *testing.T) {
	for _, c := range []struct{ own, job, now, want float64 }{{0.5, 0.25, 0.125, 0.25}, {0.3, 0.3, 0.1, 0.1}, {0.5, 0, 0, 0.5}} {
		if got := (&Table{LR: c.own, JobLR: c.job}).Rate(c.now); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestPad(t *testing.T) {
	for _, params := range []int{0, 1, 63, 64, 65, 127, 1000, 1 << 20, 10_000_000, 1 << 30} {
		for _, longest := range []int{0, 1000} {
			var tensors []layout.Tensor
			if params > 0 {
				tensors = []layout.Tensor{{Name: "w", Shape: []int{params}}}
			}
			padded, length := Pad(tensors, MinChunks, cmp.Or(longest, layout.MaxChunkLen))
			l, err := layout.New(padded, length)
			if err != nil {
				t.Fatal(err)
			}
			capped := length == cmp.Or(longest, layout.MaxChunkLen)
			if l.Chunks() < MinChunks || !capped && l.Chunks() >= 2*MinChunks || l.P != max(params, MinChunks) || len(Unpadded(padded)) != len(tensors) {
				t.Errorf("%d parameters become %d in %d chunks of %d", params, l.P, l.Chunks(), length)
			}
		}
	}
}
