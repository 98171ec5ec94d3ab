package plan

import (
	"fmt"
	"strings"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
	"tributary/internal/core/table"
	"tributary/job"
)

// rowLimit divides what the job leaves of its memory budget among the pushes of rows that a server may hold.
func (p *Pipeline) rowLimit() protocol.RowLimit {
	if len(p.Tables()) == 0 {
		return protocol.RowLimit{}
	}
	budget := int64(p.Spec.MemoryBudget)
	return protocol.RowLimit{Budget: budget, Spare: budget - p.Memory.Sum() + p.Memory.Rows,
		Pushes: product(int64(p.Ranks), p.depth(), int64(p.perServer()), int64(p.chunksPerShard()))}
}

// rowPushBytes returns the bytes of rows that one rank may push with one chunk under any memory budget.
func (p *Pipeline) rowPushBytes() int64 {
	if len(p.Tables()) == 0 {
		return 0
	}
	return wire.MaxRowsBytes
}

// tableBytes returns the memory of one server's rows when the job's tables are full.
func (p *Pipeline) tableBytes() int64 { return p.EmbeddingMemory / int64(p.Servers) }

// RowsThatFit returns about how many rows of table t fit into the job's embedding_memory if the other tables are empty.
func (p *Pipeline) RowsThatFit(t *table.Table) int64 {
	return p.BucketMemory() / t.RowBytes() * int64(p.Layout.Chunks())
}

// parameters describes the size of the dense model, and names its padding separately.
func (p *Pipeline) parameters() string {
	l := p.Layout
	own := table.Unpadded(l.Tensors)
	if len(own) == len(l.Tensors) {
		return fmt.Sprintf("%d parameters in %d tensors", l.P, len(own))
	}
	padding := l.Tensors[len(own)].Len
	return fmt.Sprintf("%d parameters in %d tensors, and %d of padding", l.P-padding, len(own), padding)
}

// embeddings describes the job's tables and how many rows fit.
func (p *Pipeline) embeddings() string {
	var lines []string
	for i := range p.Tables() {
		t := &p.Tables()[i]
		expiry := "never expire"
		if n := p.Spec.Embeddings[t.Name].Expire; n > 0 {
			expiry = fmt.Sprintf("expire after %d steps without a push", n)
		}
		if t.Admit != nil {
			expiry += fmt.Sprintf(", and are created with probability %v", *t.Admit)
		}
		lines = append(lines, fmt.Sprintf("%s: rows of %d weights, updated by %s at the base rate %v, %s; a row takes %d bytes, so about %d rows fit",
			t.Name, t.Dim, t.Rule.Spec().Name, t.LR, expiry, t.RowBytes(), p.RowsThatFit(t)))
	}
	shared := ""
	if len(p.Tables()) > 1 {
		shared = " for all tables together, and each count above assumes that the others are empty"
	}
	return strings.Join(lines, "\n") + fmt.Sprintf("\nembedding_memory is %v%s; the job halts when the rows of one chunk exceed their share of %s",
		job.Bytes(p.EmbeddingMemory), shared, Rounded(p.BucketMemory()))
}
