package protocol

import (
	"fmt"
	"strings"

	"tributary/comm/wire"
	"tributary/internal/base/shell"
	"tributary/internal/core/ledger"
	"tributary/internal/core/table"
	"tributary/measure"
)

// TableDims returns the number of values in a row of each embedding table.
func (t *Terms) TableDims() []int {
	dims := make([]int, len(t.Tables()))
	for i := range dims {
		dims[i] = t.Tables()[i].Dim
	}
	return dims
}

// NonFiniteRow describes the first gradient in part that is not finite. It returns "" if there is none.
func NonFiniteRow(tables []table.Table, part *wire.TableRows) string {
	i := wire.FirstNonFinite(part.Values)
	if i < 0 {
		return ""
	}
	t := &tables[part.Table]
	return fmt.Sprintf("the gradient of id %d in table %q is %v", part.IDs[i/t.Dim], t.Name, part.Values[i])
}

// RowLimit says how many bytes of embedding rows one push may have for one chunk. The job's memory budget sets it.
type RowLimit struct {
	Budget int64 // the job's memory_budget
	Spare  int64 // the part of it that is left for rows
	Pushes int64 // the most pushes to single chunks that one server holds at a time
}

// mostRowsBytes leaves room for the header in a message of 8 MiB.
const mostRowsBytes = 7 << 20

// Bytes returns the limit, which is at least [wire.MaxRowsBytes].
func (l RowLimit) Bytes() int {
	return int(min(max(l.Spare/max(1, l.Pushes), wire.MaxRowsBytes), mostRowsBytes))
}

// TooManyRows explains why a push with the given bytes of rows for one chunk is refused.
func (t *Terms) TooManyRows(chunk, bytes int) string {
	l := t.RowLimit
	text := fmt.Sprintf("the push has %s of embedding rows for chunk %d, and the limit is %s", measure.FormatBytes(int64(bytes)), chunk, measure.FormatBytes(int64(l.Bytes())))
	if bytes > mostRowsBytes {
		return fmt.Sprintf("%s, and no job takes more than %s: use smaller batches", text, measure.FormatBytes(mostRowsBytes))
	}
	// Twice the size leaves room for the other chunks, and for what else grows with the budget.
	return fmt.Sprintf("%s: use smaller batches, or run `tributary stop %s` and `tributary resume %[2]s --set memory_budget=%dMiB`",
		text, t.Job, (l.Budget-l.Spare+2*int64(bytes)*l.Pushes)>>20+1)
}

const tablesFull = "the embedding tables are full"

// FullReason returns the reason for which a job halts when its tables have reached their memory limit.
func (t *Terms) FullReason() string { return t.FullReasonFor(0) }

// FullReasonFor is like [Terms.FullReason], and advises a limit above the one that the rows need already. Ledgers
// store this text, so it does not change; [shell.Named] updates the program's name when the text is shown.
func (t *Terms) FullReasonFor(needed int64) string {
	return fmt.Sprintf("%s, and all steps are saved: continue with `%s resume %s --set embedding_memory=%dMiB`",
		t.fullAtLimit(), shell.FormerProgram, t.Job, measure.LargerMiB(t.EmbeddingMemory, needed))
}

func (t *Terms) fullAtLimit() string {
	return fmt.Sprintf("%s (the fullest chunk has exceeded its equal share of embedding_memory, which is %s)", tablesFull, measure.FormatBytes(t.EmbeddingMemory))
}

// IsFullReason reports whether a job that halted for the given reason was full at its present limit.
func (t *Terms) IsFullReason(reason string) bool { return strings.HasPrefix(reason, t.fullAtLimit()) }

// Full reports whether a job has reached the checkpoint at which it halts because its tables are full.
func Full(s *ledger.State) bool { return s.AtStop() && strings.HasPrefix(s.Reason, tablesFull) }
