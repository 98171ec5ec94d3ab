package client

import (
	"errors"
	"math"
	"slices"
	"strings"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/internal/core/ledger"
	"tributary/internal/core/table"
	"tributary/job"
)

// oneRank starts a job with one rank on two shards, and returns the first work of its first worker.
func oneRank(t *testing.T, change func(*job.Spec)) (*rig, *Session, Work) {
	s := tableJob("sgd")
	s.Ranks, s.Shards = 1, 2
	if change != nil {
		change(s)
	}
	r := newRig(t, s, 2)
	work, ok := r.take(r.sessions[0])
	if !ok {
		t.Fatal("there is no work")
	}
	return r, r.sessions[0], work
}

// ones returns a contribution to work whose gradients for the given ids are 1.
func ones(work *Work, ids ...int64) Contribution {
	return Contribution{Step: work.Step, Version: work.Version, Grad: make([]float32, len(work.Params)),
		Embeddings: []EmbeddingGrad{{"user", ids, slices.Repeat([]float32{1}, len(ids)*referenceDim)}}}
}

func wantError(t *testing.T, err, is error, text string) {
	t.Helper()
	if err == nil || is != nil && !errors.Is(err, is) || !strings.Contains(err.Error(), text) || strings.Contains(err.Error(), "\n") {
		t.Errorf("got the error %v, want one line with %q that wraps %v", err, text, is)
	}
}

// Only a push creates a row. Until then an id reads as its initial row in training, and as zeros in evaluation.
func TestLookupCreatesNoRow(t *testing.T) {
	r, s, work := oneRank(t, nil)
	ids := []int64{math.MinInt64, 7, math.MaxInt64, 7}
	training, eval := []Lookup{{Table: "user", IDs: ids}, {Table: "user"}}, []Lookup{{Table: "user", IDs: ids}}
	if err := errors.Join(r.lookup(s, &work, training), r.push(s, ones(&work, 7)), r.lookup(s, nil, eval)); err != nil {
		t.Fatal(err)
	}
	for i, id := range ids {
		initial, want := make([]float32, referenceDim), make([]float32, referenceDim)
		r.pipe.Tables()[0].InitRow(r.pipe.Seed, id, initial)
		for j := 0; id == 7 && j < len(want); j++ {
			want[j] = initial[j] - float32(r.pipe.LR(1))
		}
		if got := training[0].Rows[i*referenceDim:][:referenceDim]; !sameBits(got, initial) {
			t.Errorf("in training, id %d reads as %v, want %v", id, got, initial)
		}
		if got := eval[0].Rows[i*referenceDim:][:referenceDim]; !sameBits(got, want) || eval[0].Found[i] != (id == 7) {
			t.Errorf("in evaluation, id %d reads as %v (found: %v), want %v", id, got, eval[0].Found[i], want)
		}
	}
}

// A lookup takes one request per shard, and more only if an answer would be too large. A lost one is repeated once.
func TestLookupRequests(t *testing.T) {
	r, s, work := oneRank(t, func(s *job.Spec) {
		s.Embeddings["wide"] = job.Embedding{Dim: table.MaxDim, Init: userInit}
	})
	requests, lose := 0, 0
	r.tamper = func(m *wire.Message) bool {
		if m.Kind != wire.Lookup || m.Probe != 0 {
			return true
		}
		requests++
		return requests != lose
	}
	ids := make([]int64, 700)
	for i := range ids {
		ids[i] = int64(i)
	}
	if err := r.lookup(s, &work, []Lookup{{Table: "user", IDs: ids}, {Table: "wide", IDs: ids[:20]}}); err != nil || requests != 2 {
		t.Fatalf("two tables on two shards took %d requests: %v", requests, err)
	}
	large := []Lookup{{Table: "wide", IDs: ids}} // 11 MiB
	if requests = 0; r.lookup(s, &work, large) != nil || requests < 12 || requests > 13 {
		t.Fatalf("a large lookup took %d requests", requests)
	}
	want, again := requests+1, []Lookup{{Table: "wide", IDs: ids}}
	requests, lose = 0, 3
	outs, _ := s.Lookup(&work, again, r.now)
	if len(outs) != 2*requestWindow {
		t.Errorf("%d requests are in flight to two shards", len(outs))
	}
	r.send(outs)
	r.settle()
	if done, _ := s.LookedUp(); done {
		t.Fatal("the lookup ended although a request was lost")
	}
	r.tick()
	if done, err := s.LookedUp(); !done || err != nil || requests != want || !sameBits(again[0].Rows, large[0].Rows) {
		t.Errorf("after a timeout: done %v, error %v, %d requests, want %d and the same rows", done, err, requests, want)
	}
}

func TestAbandonedLookup(t *testing.T) {
	for name, abandon := range map[string]func(r *rig){
		"the rank moves":         func(r *rig) { r.assign(1) },
		"the job is rolled back": func(r *rig) { r.begin(2, 0) },
		"the job halts":          func(r *rig) { r.decide(ledger.Decision{Kind: ledger.Halt, Reason: "a test"}) },
		"the version is gone": func(r *rig) { // The first worker does not learn that its rank has moved.
			r.sessions = r.sessions[1:]
			r.assign(0)
			r.train(4, r.withTable)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, s, work := oneRank(t, nil)
			all := r.sessions
			abandon(r)
			r.sessions = all
			lookups := []Lookup{{Table: "user", IDs: []int64{1}, Rows: []float32{1, 2, 3}}}
			wantError(t, r.lookup(s, &work, lookups), ErrNotMine, "lookup for step 0")
			if !sameBits(lookups[0].Rows, make([]float32, referenceDim)) {
				t.Errorf("the rows are %v, want zeros", lookups[0].Rows)
			}
			wantError(t, r.push(s, ones(&work, 1)), ErrNotMine, "step 0")
		})
	}
}

// A refused contribution leaves the step open for a correct one.
func TestBadEmbeddings(t *testing.T) {
	r, s, work := oneRank(t, nil)
	wantError(t, r.lookup(s, &work, []Lookup{{Table: "item"}}), nil, `no embedding table "item": its tables are user`)
	c := ones(&work, 1, 2)
	c.Embeddings[0].Table = "item"
	wantError(t, r.push(s, c), wire.ErrBadShape, `no embedding table "item": its tables are user`)
	c = ones(&work, 1, 2)
	c.Embeddings[0].Grads = make([]float32, 8)
	wantError(t, r.push(s, c), wire.ErrBadShape, `table "user" has dim 3, so 2 ids need 6 gradient values, but there are 8`)
	var crowded []int64
	for id := int64(0); len(crowded) <= wire.MaxRowsBytes/20; id++ {
		if table.BucketOf(id, r.pipe.Layout.Chunks()) == 5 {
			crowded = append(crowded, id)
		}
	}
	if err := r.push(s, ones(&work, crowded...)); err != nil || s.Err() != nil || len(s.pushes.flight.all) > 0 {
		t.Errorf("a push that the default budget allows: %v, %v, %d contributions in flight", err, s.Err(), len(s.pushes.flight.all))
	}
	r, s, work = oneRank(t, func(s *job.Spec) { s.MemoryBudget = 64 << 20 })
	wantError(t, r.push(s, ones(&work, crowded...)), wire.ErrTooLarge, "--set memory_budget=")
	if err := r.push(s, ones(&work, crowded[:len(crowded)-2]...)); err != nil || s.Err() != nil || len(s.pushes.flight.all) > 0 {
		t.Errorf("a push just below the limit: %v, %v, %d contributions in flight", err, s.Err(), len(s.pushes.flight.all))
	}
}

func TestNonFiniteEmbeddings(t *testing.T) {
	bad := func(work *Work) Contribution {
		c := ones(work, 1, -42, -42) // Each gradient is finite, and their sum is not.
		c.Embeddings[0].Grads[4], c.Embeddings[0].Grads[7] = math.MaxFloat32, math.MaxFloat32
		return c
	}
	const text = `rank 0, step 0: the gradient of id -42 in table "user" is +Inf`
	r, s, work := oneRank(t, nil)
	wantError(t, r.push(s, bad(&work)), wire.ErrNotFinite, text)
	if h := r.toCoord[len(r.toCoord)-1]; h.Kind != wire.Bad || !strings.Contains(h.Text, text) {
		t.Errorf("the coordinator got %+v", h)
	}

	r, s, work = oneRank(t, func(s *job.Spec) { s.OnBad = "null" })
	lookups := []Lookup{{Table: "user", IDs: []int64{1, -42}}}
	if err := errors.Join(r.push(s, bad(&work)), r.lookup(s, nil, lookups)); err != nil || slices.Contains(lookups[0].Found, true) {
		t.Errorf("with on_bad: null, the ids have rows %v: %v", lookups[0].Found, err)
	}
	if work, _ = r.take(s); work.Step != 1 || r.lookup(s, &work, lookups) != nil {
		t.Errorf("the job did not continue after the null contribution")
	}
}

// A finite gradient that makes a row infinite halts the job before any worker reads the row.
func TestNonFiniteRow(t *testing.T) {
	r, s, work := oneRank(t, func(s *job.Spec) {
		s.Embeddings["user"] = job.Embedding{Dim: referenceDim, Rule: "sgd", Hyper: map[string]any{"lr": 100}}
	})
	c := ones(&work, 1, 9)
	c.Embeddings[0].Grads[5] = math.MaxFloat32
	if err := r.push(s, c); err != nil {
		t.Fatal(err)
	}
	wantError(t, r.lookup(s, nil, []Lookup{{Table: "user", IDs: []int64{9}}}), wire.ErrHalted, `step 0 made the row of id 9 in table "user" non-finite`)
}

// Shards refuse the pushes that a faulty client could send.
func TestShardsRefuseBadRows(t *testing.T) {
	var own []int64 // ids of chunk 0
	for id := int64(0); len(own) < 2; id++ {
		if table.BucketOf(id, 64) == 0 {
			own = append(own, id)
		}
	}
	part := func(ids ...int64) []byte {
		return (&wire.TableRows{IDs: ids, Values: make([]float32, referenceDim*len(ids))}).Append(nil)
	}
	for _, c := range []struct {
		payload []byte
		code    wire.Code
		text    string
	}{
		{part(own[1], own[0]), wire.ErrBadShape, "push the ids in ascending order"},
		{part(own[0], own[0]), wire.ErrBadShape, "is repeated: push the sum of its gradients"},
		{part(own[1] - 1), wire.ErrBadShape, "came with chunk 0: push it with chunk"},
		{append(part(own[0]), part(own[1])...), wire.ErrBadShape, `table "user" is repeated or out of order`},
		{part(own...)[:40], wire.ErrBadShape, "2 ids with 3 values each in 32 bytes"},
		{append(part(own...), 0), wire.ErrBadShape, "1 bytes follow the last row"},
		{(&wire.TableRows{Table: 1, IDs: own}).Append(nil), wire.ErrBadShape, "table number 1, but the job has 1 tables"},
		{make([]byte, 7<<20+8), wire.ErrTooLarge, "use smaller batches"},
		{(&wire.TableRows{IDs: own[:1], Values: []float32{0, float32(math.NaN()), 0}}).Append(nil), wire.ErrNotFinite, `the gradient of id 0 in table "user" is NaN`},
	} {
		r, s, work := oneRank(t, nil)
		r.tamper = func(m *wire.Message) bool {
			if m.Role == role.Embeddings && m.Chunk == 0 {
				m.Tail, m.CRC = c.payload, wire.Checksum(c.payload)
			}
			return true
		}
		if err := r.push(s, ones(&work)); err != nil {
			t.Fatal(err)
		}
		if wantError(t, s.Err(), c.code, c.text); r.shards[0].Applied(0, 0, 0) {
			t.Errorf("%s: the chunk was applied", c.text)
		}
	}
}

func TestNoPrefixesWithTables(t *testing.T) {
	r, s, work := oneRank(t, nil)
	c := ones(&work, 1)
	if outs, err := s.PushPrefix(c, len(c.Grad), r.now); err != nil || len(outs) > 0 {
		t.Errorf("a prefix made %d messages: %v", len(outs), err)
	}
	if err := r.push(s, c); err != nil || !r.shards[0].Applied(0, 0, 0) {
		t.Errorf("the whole contribution was not applied: %v", err)
	}
}
