// Package table stores embedding tables: rows of weights that are keyed by any int64 id and created by their first push.
//
// A hash of the id selects one of the job's chunks ([BucketOf]), and the chunk's owner keeps the row in a [Bucket]. A
// bucket stores each row once, with its optimizer state, and serves older versions from undo records. Ids ascend as
// signed integers everywhere. The package uses no network, clock or disk.
package table

import (
	"math/bits"

	"tributary/internal/base/rng"
	"tributary/internal/base/role"
	"tributary/layout"
	"tributary/optim"
)

const (
	// MaxDim is the largest number of weights in a row. One row always fits into a span.
	MaxDim = optim.SpanLen
	// MinChunks is the smallest number of chunks, and so of buckets, of a job with tables.
	MinChunks = 64
)

// Table describes an embedding table. It is read-only.
type Table struct {
	Name string
	Dim  int // weights in a row
	Init layout.Init
	// Expire is the number of consecutive updates without a push after which a row counts as absent. Zero means never.
	Expire uint64
	// ExpireFrom is the version at which Expire was turned on. Rows that are older count as pushed then.
	ExpireFrom uint64
	// Steps makes rows that never expire remember their last push too, so that changed rows can be exported.
	Steps bool
	// Admit is the probability that a push creates the row of an id that has none. Nil means 1.
	Admit *float64
	// Rule updates the rows. It must satisfy [Supports].
	Rule optim.Rule[float32]
	// LR is the table's learning rate while the job's schedule is at JobLR, the base rate of the dense parameters.
	LR, JobLR float64
}

// Supports reports whether a rule can update rows: it accepts sparse gradients, needs nothing but the gradient, and
// keeps only state that has one value per weight and starts from a constant.
func Supports(rule *optim.Spec) bool {
	for _, slot := range rule.Slots {
		if slot.Class != optim.Element || slot.By != nil || slot.FromParams || slot.Noise != 0 {
			return false
		}
	}
	roles := rule.AllRoles()
	return rule.Runs && len(roles) == 1 && roles[0] == role.Grad && !rule.NeedsLoss && rule.Eval == "" && rule.Beside == ""
}

// Find returns the index of the table with the given name, or −1.
func Find(tables []Table, name string) int {
	for i := range tables {
		if tables[i].Name == name {
			return i
		}
	}
	return -1
}

// Names returns the names of the tables.
func Names(tables []Table) []string {
	names := make([]string, len(tables))
	for i := range tables {
		names[i] = tables[i].Name
	}
	return names
}

// Rate returns the table's learning rate when the job's schedule gives lr. It scales as the rate of a group of tensors
// does; see [optim.Groups].
func (t *Table) Rate(lr float64) float64 {
	switch {
	case t.LR == t.JobLR:
		return lr
	case t.JobLR == 0:
		return t.LR
	}
	return t.LR * (lr / t.JobLR)
}

// Prepare fills k with the scalars of the table's rule for update n, counted from 1, at which the job's schedule gives
// lr.
func (t *Table) Prepare(k *optim.Step, n uint64, lr float64) {
	*k = optim.Step{T: n, LR: t.Rate(lr), Coef: k.Coef[:0]}
	t.Rule.Prepare(0, k)
}

// width returns the number of values in a row: its weights, followed by each slot of its optimizer state.
func (t *Table) width() int { return t.Dim * (1 + len(t.Rule.Spec().Slots)) }

// StateBytes returns the size of the weights and the optimizer state of one row.
func (t *Table) StateBytes() int64 { return 4 * int64(t.width()) }

// RowBytes returns the memory that one row counts against the job's limit: its weights and optimizer state, its id,
// its share of the index when that is emptiest, and its age if it can expire. The four bytes of [Table.Steps] do not count.
func (t *Table) RowBytes() int64 {
	n := t.StateBytes() + idBytes + indexBytes
	if t.Expire > 0 {
		n += ageBytes
	}
	return n
}

// HasSteps reports whether checkpoints have the version of each row's last push. Otherwise they have 1 for every row.
func (t *Table) HasSteps() bool { return t.Steps || t.Expire > 0 }

// Admits reports whether a push that updates version v creates the row of an id that has none. It needs no state, so
// backups and recomputed steps agree.
func (t *Table) Admits(seed uint64, id int64, v uint64) bool { return t.admits(t.key(seed), id, v) }

func (t *Table) admits(key rng.Key, id int64, v uint64) bool {
	return t.Admit == nil || key.WithString("admit").With(v).With(uint64(id)).Float64(0) < *t.Admit
}

// expired reports whether a row whose last push produced version last counts as absent at version v.
func (t *Table) expired(last, v uint64) bool {
	return t.Expire > 0 && max(last, t.ExpireFrom)+t.Expire <= v
}

// InitRow fills w with the weights that the row of id starts from. They are the row that a dense tensor with the
// table's name would start from in a job with this seed.
func (t *Table) InitRow(seed uint64, id int64, w []float32) { t.initRow(t.key(seed), id, w) }

func (t *Table) key(seed uint64) rng.Key { return rng.New(seed, "init").WithString(t.Name) }

func (t *Table) initRow(key rng.Key, id int64, w []float32) {
	t.Init.Fill(key, uint64(id)*uint64(t.Dim), w)
}

// BucketOf returns the chunk, of the given number of chunks, that owns the rows of id in all tables. Checkpoints depend
// on it, so it never changes.
func BucketOf(id int64, chunks int) int {
	bucket, _ := bits.Mul64(mix(id), uint64(chunks))
	return int(bucket)
}

// mix is a bijection in which every bit of the result depends on every bit of id. Its high bits select the bucket, and
// its low bits the position in the bucket's index.
func mix(id int64) uint64 {
	x := uint64(id)
	x = (x ^ x>>32) * 0xd6e8feb86659fd93
	x = (x ^ x>>32) * 0xd6e8feb86659fd93
	return x ^ x>>32
}
