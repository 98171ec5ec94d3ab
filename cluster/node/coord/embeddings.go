package coord

import (
	"tributary/protocol"
	"tributary/watch"
)

// observeTables stores the sizes of the shard's tables from the end of its report's payload, and returns the rest.
func (c *Coordinator) observeTables(s *shardInfo, payload []byte) []byte {
	if sizes, rest, ok := protocol.CutTableSizes(payload, len(c.cfg.Tables())); ok {
		s.tables = sizes
		payload = rest
	}
	return payload
}

// embeddings returns the size of the job's tables, or nil unless every shard has reported its part in this timeline.
func (c *Coordinator) embeddings() *watch.Embeddings {
	if len(c.cfg.Tables()) == 0 || len(c.shards) == 0 {
		return nil
	}
	e := &watch.Embeddings{Limit: c.cfg.EmbeddingMemory, Tables: make([]watch.Table, len(c.cfg.Tables()))}
	for k := range c.shards {
		sizes := &c.shards[k].tables
		if sizes.Rows == nil {
			return nil
		}
		e.Used = max(e.Used, float64(sizes.FullestChunk)/float64(max(1, c.cfg.BucketMemory())))
		for i, rows := range sizes.Rows {
			e.Tables[i].Rows += rows
		}
	}
	for i := range e.Tables {
		t := &e.Tables[i]
		t.Name = c.cfg.Tables()[i].Name
		t.Bytes = t.Rows * c.cfg.Tables()[i].RowBytes()
		e.Bytes += t.Bytes
	}
	return e
}
