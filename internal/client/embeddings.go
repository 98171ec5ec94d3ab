package client

import (
	"fmt"
	"slices"
	"strings"

	"tributary/comm/wire"
	"tributary/internal/base/vec"
	"tributary/internal/core/protocol"
	"tributary/internal/core/table"
)

// EmbeddingGrad is identical to [tributary/client.EmbeddingGrad], which explains it.
type EmbeddingGrad = struct {
	Table string
	IDs   []int64
	Grads []float32
}

// tableIndex returns the index of the named table, or an error that lists the job's tables.
func tableIndex(t *protocol.Terms, name string) (int, error) {
	switch i := table.Find(t.Tables(), name); {
	case i >= 0:
		return i, nil
	case len(t.Tables()) == 0:
		return 0, fmt.Errorf("job %q has no embedding table %q: add it under embeddings in the job file", t.Job, name)
	}
	return 0, fmt.Errorf("job %q has no embedding table %q: its tables are %s", t.Job, name, strings.Join(table.Names(t.Tables()), ", "))
}

// byBucket groups ids by their bucket. order[start[b]:start[b+1]] holds the indexes of bucket b's ids, ascending.
func byBucket(ids []int64, buckets int) (order []int32, start []int) {
	of := make([]int32, len(ids))
	order, start = make([]int32, len(ids)), make([]int, buckets+2)
	for i, id := range ids {
		of[i] = int32(table.BucketOf(id, buckets))
		start[of[i]+2]++
	}
	for b := range buckets {
		start[b+2] += start[b+1]
	}
	for i, b := range of {
		order[start[b+1]] = int32(i)
		start[b+1]++
	}
	return order, start[:buckets+1]
}

// mergeByTable returns all of a contribution's gradients for each of the job's tables. It returns an error if one
// names an unknown table or has the wrong length.
func mergeByTable(t *protocol.Terms, grads []EmbeddingGrad) ([]EmbeddingGrad, error) {
	merged := make([]EmbeddingGrad, len(t.Tables()))
	for _, g := range grads {
		i, err := tableIndex(t, g.Table)
		if err != nil {
			return nil, err
		}
		if dim := t.Tables()[i].Dim; len(g.Grads) != dim*len(g.IDs) {
			return nil, fmt.Errorf("table %q has dim %d, so %d ids need %d gradient values, but there are %d", g.Table, dim, len(g.IDs), dim*len(g.IDs), len(g.Grads))
		}
		if m := &merged[i]; len(m.IDs) == 0 {
			m.IDs, m.Grads = slices.Clip(g.IDs), slices.Clip(g.Grads)
		} else {
			m.IDs, m.Grads = append(m.IDs, g.IDs...), append(m.Grads, g.Grads...)
		}
	}
	return merged, nil
}

// addRow adds the gradient g of an id to part, whose ids must not be greater.
func addRow(part *wire.TableRows, id int64, g []float32) {
	if n := len(part.IDs); n > 0 && part.IDs[n-1] == id {
		sum := part.Values[len(part.Values)-len(g):]
		vec.Add(sum, sum, g)
		return
	}
	part.IDs, part.Values = append(part.IDs, id), append(part.Values, g...)
}

// encodeEmbeddings returns the payload of each chunk's push in the role of embeddings. If a gradient is not finite, it
// returns only the description bad.
func encodeEmbeddings(t *protocol.Terms, grads []EmbeddingGrad) (payloads [][]byte, bad string, err error) {
	merged, err := mergeByTable(t, grads)
	if err != nil {
		return nil, "", fmt.Errorf("%w: %w", err, wire.ErrBadShape)
	}
	payloads = make([][]byte, t.Layout.Chunks())
	var part wire.TableRows
	var rows, spare []table.Keyed
	for i, g := range merged {
		dim := t.Tables()[i].Dim
		order, start := byBucket(g.IDs, len(payloads))
		for ci := range payloads {
			if start[ci] == start[ci+1] {
				continue
			}
			rows = rows[:0]
			for _, j := range order[start[ci]:start[ci+1]] {
				rows = append(rows, table.Keyed{ID: g.IDs[j], Index: uint32(j)})
			}
			spare = slices.Grow(spare[:0], len(rows))[:len(rows)]
			table.Sort(rows, spare)
			part = wire.TableRows{Table: i, IDs: part.IDs[:0], Values: part.Values[:0]}
			for _, row := range rows {
				addRow(&part, row.ID, g.Grads[int(row.Index)*dim:][:dim])
			}
			if bad = protocol.NonFiniteRow(t.Tables(), &part); bad != "" {
				return nil, bad, nil
			}
			payloads[ci] = part.Append(payloads[ci])
		}
	}
	for ci, p := range payloads {
		if len(p) > t.RowLimit.Bytes() {
			return nil, "", fmt.Errorf("%s: %w", t.TooManyRows(ci, len(p)), wire.ErrTooLarge)
		}
	}
	return payloads, "", nil
}

// checkEmbeddings validates and encodes the gradients of x's rows. It treats a non-finite one as [validator.check] does.
func (v *validator) checkEmbeddings(x *contribution) error {
	if x.Null || len(v.plan.Tables()) == 0 && len(x.Embeddings) == 0 {
		return nil
	}
	payloads, bad, err := encodeEmbeddings(&v.plan.Terms, x.Embeddings)
	if err != nil {
		return fmt.Errorf("rank %d, step %d: %w", x.Rank, v.updateCount(x.Step), err)
	}
	x.rows, x.Embeddings = payloads, nil
	return v.rejectIfBad(&x.Contribution, bad)
}
