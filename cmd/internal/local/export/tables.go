package export

import (
	"container/heap"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"strconv"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/internal/core/table"
)

// A model file stores an embedding table as several tensors, whose names are the table's name plus these suffixes.
const (
	idsSuffix   = ".ids"
	rowsSuffix  = ".rows"
	stepsSuffix = ".last_steps"
)

// metaSince is the metadata key that marks a file with only the rows that changed after a step (--since).
const metaSince = "since"

// updatesPerStep returns how many model versions one step creates: one, or one per rank in an asynchronous job.
func (s *sections) updatesPerStep() uint64 {
	if s.c.Plan.Staleness < 0 {
		return uint64(s.c.Plan.Ranks)
	}
	return 1
}

// Uneven reports whether the ranks of checkpoint c are at different steps. [Options.Since] then selects all rows of the
// tables whose rows expire.
func Uneven(c *admin.Checkpoint) bool { return c.State.SavedSteps() < c.State.Newest().Step }

// describeHistory adds the job's submission ID and rollbacks to meta. With them, a reader can check that a --since
// export comes from the same run as an earlier export. A full export omits them, so that equal models give equal files.
func (s *sections) describeHistory(meta map[string]string) {
	led := s.c.State
	abandoned := [][2]uint64{}
	for _, id := range led.Left {
		abandoned = append(abandoned, [2]uint64{id.Timeline, led.Slowest(id)})
	}
	history, _ := json.Marshal(map[string]any{"submission": s.c.Record.SubmissionID(), "generation": led.Newest().Timeline, // Marshal cannot fail.
		"resumed": [2]uint64{led.Timeline, led.Slowest(led.Base)}, "abandoned": abandoned})
	meta["history"] = string(history)
}

// tables returns the output tensors of the job's embedding tables and each table's row count, and adds keys to meta.
func (s *sections) tables(o Options, meta map[string]string) (all []tensor, counts []int64, err error) {
	for _, t := range s.c.Plan.Tables() {
		meta["step"] = strconv.FormatUint(s.c.Step(), 10)
		var after uint64
		if o.Since != nil {
			s.describeHistory(meta)
			if meta[metaSince] = strconv.FormatUint(*o.Since, 10); t.HasSteps() {
				after = *o.Since * s.updatesPerStep()
				if meta[t.Name+".unchanged"], err = s.unchanged(&t, after); err != nil {
					return nil, nil, err
				}
			}
			// Rows expire by the number of updates, so no step tells a reader which ones an uneven checkpoint has lost.
			if t.Expire > 0 && Uneven(s.c) {
				after, meta[t.Name+".complete"] = 0, "true"
			}
		}
		n, err := s.count(&t, after)
		if err != nil {
			return nil, nil, err
		}
		counts = append(counts, int64(n))
		numbers := func(suffix string, of func(table.Row) uint64) tensor {
			return tensor{checkpoint.Tensor{Name: t.Name + suffix, Type: "I64", Shape: []int{n}}, func(w io.Writer) error {
				b := make([]byte, 8)
				return s.merge(&t, table.Selection{After: after}, w, func(r table.Row) []byte { return le.AppendUint64(b[:0], of(r)) })
			}, suffix == idsSuffix}
		}
		values := func(name string, i int) tensor {
			return tensor{checkpoint.Tensor{Name: name, Type: "F32", Shape: []int{n, t.Dim}}, func(w io.Writer) error {
				return s.merge(&t, table.Selection{After: after, Lo: i * t.Dim, Hi: (i + 1) * t.Dim}, w, func(r table.Row) []byte { return r.Values })
			}, i == 0}
		}
		all = append(all, numbers(idsSuffix, func(r table.Row) uint64 { return uint64(r.ID) }), values(t.Name+rowsSuffix, 0))
		if each := s.updatesPerStep(); t.Expire > 0 || o.Since != nil && t.HasSteps() {
			all = append(all, numbers(stepsSuffix, func(r table.Row) uint64 { return (max(r.Last, t.ExpireFrom) + each - 1) / each }))
			meta[t.Name+".expire"] = strconv.FormatUint(t.Expire/each, 10)
		}
		if o.Since != nil { // A tensor also marks the table as partial, for programs that ignore the metadata.
			all = append(all, tensor{Tensor: checkpoint.Tensor{Name: t.Name + "." + metaSince, Type: "I64"}, write: func(w io.Writer) error { return binary.Write(w, le, *o.Since) }})
		}
		if o.State {
			meta[t.Name+"."+metaRule] = t.Rule.Spec().Name
			for i, slot := range t.Rule.Spec().Slots {
				all = append(all, values(stateName(t.Name, slot.Name), 1+i))
			}
		}
	}
	return all, counts, nil
}

// count returns the number of rows of t whose last update is later than the given model version.
func (s *sections) count(t *table.Table, after uint64) (n int, err error) {
	scan, err := s.scan(t, table.Selection{After: after})
	if err != nil {
		return 0, err
	}
	defer scan.reader.Close()
	for _, c := range scan.cursors {
		c.request(len(c.unrequested))
	}
	for i, c := range scan.cursors {
		s.c.Progress(fmt.Sprintf("counting the rows of table %s: chunk %d of %d", t.Name, i+1, len(scan.cursors)))
		for more := true; more && err == nil; {
			if more, err = c.advance(); more {
				n++
			}
		}
	}
	return n, err
}

// unchangedRows is the most rows that [sections.unchanged] describes.
const unchangedRows = 64

// unchanged returns a JSON object that maps row ids to checksums, for some rows of t whose last update was at or
// shortly before the given model version. A program that applies a --since export compares these checksums with its
// earlier export, to check that the two belong together. The object is empty only if all rows have changed.
func (s *sections) unchanged(t *table.Table, after uint64) (string, error) {
	scan, err := s.scan(t, table.Selection{Hi: t.Dim})
	if err != nil {
		return "", err
	}
	defer scan.reader.Close()
	for _, c := range scan.cursors[:min(len(scan.cursors), unchangedRows)] {
		c.request(1)
	}
	sums := map[int64]uint32{}
	for _, c := range scan.cursors {
		var best table.Row
		for more := len(sums) < unchangedRows; more && err == nil && (best.Values == nil || len(c.rest) > 0); {
			if more, err = c.advance(); more && c.row.Last <= after && c.row.Last >= best.Last {
				best = c.row
			}
		}
		if best.Values != nil {
			sums[best.ID] = crc32.ChecksumIEEE(best.Values)
		}
	}
	text, _ := json.Marshal(sums) // It cannot fail.
	return string(text), err
}

// merge writes encode(row) to w for each selected row of t, merging the chunks' rows in ascending order of id.
func (s *sections) merge(t *table.Table, rows table.Selection, w io.Writer, encode func(table.Row) []byte) error {
	scan, err := s.scan(t, rows)
	if err != nil {
		return err
	}
	defer scan.reader.Close()
	scan.readEvenly()
	var next byID
	for _, c := range scan.cursors {
		if more, err := c.advance(); err != nil {
			return err
		} else if more {
			heap.Push(&next, c)
		}
	}
	for len(next) > 0 {
		if _, err := w.Write(encode(next[0].row)); err != nil {
			return err
		}
		if more, err := next[0].advance(); err != nil {
			return err
		} else if more {
			heap.Fix(&next, 0)
		} else {
			heap.Pop(&next)
		}
	}
	return nil
}

// byID is a heap of cursors with the lowest id first.
type byID []*cursor

func (h byID) Len() int           { return len(h) }
func (h byID) Less(i, j int) bool { return h[i].row.ID < h[j].row.ID }
func (h byID) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *byID) Push(c any)        { *h = append(*h, c.(*cursor)) }

func (h *byID) Pop() any {
	c := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return c
}
