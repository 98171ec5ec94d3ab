package watch

import (
	"fmt"

	"tributary/internal/base/shell"
	"tributary/measure"
)

// Embeddings is the size of a job's embedding tables.
type Embeddings struct {
	Tables []Table `json:"tables"`      // in the order of their names
	Bytes  int64   `json:"bytes"`       // what all rows count against the limit
	Limit  int64   `json:"limit_bytes"` // the job's embedding_memory
	// Used is the largest part of its share of the limit that any chunk uses. The job halts when it exceeds 1.
	Used float64 `json:"used_ratio"`
}

// Table is the size of one embedding table. Expired rows do not count.
type Table struct {
	Name  string `json:"name"`
	Rows  int64  `json:"rows"`
	Bytes int64  `json:"bytes"`
}

// warnUsed is the value of [Embeddings.Used] from which a job's status warns.
const warnUsed = 0.8

// Needed returns about the smallest limit at which the rows of every chunk fit into its share.
func (e *Embeddings) Needed() int64 { return int64(e.Used * float64(e.Limit)) }

// String describes the tables' memory.
func (e *Embeddings) String() string {
	return fmt.Sprintf("%s of %s; the fullest chunk uses %.0f %% of its share", measure.FormatBytes(e.Bytes), measure.FormatBytes(e.Limit), 100*e.Used)
}

// EmbeddingsVerdict warns if the tables of a job that has steps left are nearly full, and reports whether it does.
func (s *Status) EmbeddingsVerdict() (v Verdict, warns bool) {
	e := s.Embeddings
	if e == nil || e.Used < warnUsed || s.State == Finished || s.State == Halted {
		return Verdict{Level: Fine}, false
	}
	return Verdict{Late, fmt.Sprintf("The embedding tables are %.0f %% full in their fullest chunk", 100*e.Used),
		"Each chunk has an equal share of embedding_memory. At 100 % the job halts at a checkpoint and loses nothing. Once it has halted or is stopped, continue with more memory:", s.moreMemory()}, true
}

// moreMemory returns the command that resumes the job with at least twice the memory for its tables.
func (s *Status) moreMemory() string {
	return shell.Named(fmt.Sprintf("tributary resume %s --set embedding_memory=%dMiB", shell.Quote(s.Job), measure.LargerMiB(s.Embeddings.Limit, s.Embeddings.Needed())))
}
