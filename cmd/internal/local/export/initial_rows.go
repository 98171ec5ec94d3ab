package export

import (
	"fmt"
	"io"
	"math"
	"slices"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/comm/wire"
	"tributary/internal/core/snapshot"
	"tributary/internal/core/table"
	"tributary/job/plan"
	"tributary/measure"
)

// Source says where the initial rows of an embedding table come from: a model file, and a table in that file.
type Source struct {
	File  string `json:"file"`
	Table string `json:"table"`
	// Slots names the optimizer state that was saved with the rows. It counts if the file names no rule, as when the
	// rows come from a state_dict.
	Slots []string `json:"slots"`
}

// Initial holds the files with a new job's initial state, and keeps them open until their content is uploaded.
type Initial struct {
	Notes    []string // messages for the user, such as the source of each table's initial rows
	Warnings []string // messages about saved state that the job does not get
	files    []*checkpoint.TensorFile
}

// Close closes the files.
func (in *Initial) Close() {
	for _, f := range in.files {
		f.Close() // The error is ignored, because the file was only read.
	}
}

func (in *Initial) open(path string) (*checkpoint.TensorFile, error) {
	f, err := checkpoint.OpenTensors(path)
	if err == nil {
		in.files = append(in.files, f)
	}
	return f, err
}

// initialRows holds the ids of one table's initial rows. The rows stay in their file.
type initialRows struct {
	*table.Table
	byChunk [][]table.Keyed // for each chunk, its row ids in ascending order, each with its row index in the file
	columns []column        // the file's tensor of weights, then its tensors of optimizer state, if any
}

type column struct {
	data     *io.SectionReader
	encoding wire.Encoding
}

// AddRows sets first.Rows to a function that reads the initial rows of job p's embedding tables. sources maps the name
// of a table to the origin of its rows. AddRows keeps 16 bytes per row in memory.
func (in *Initial) AddRows(first *admin.First, p *plan.Pipeline, sources map[string]Source) error {
	var all []*initialRows
	for i, t := range p.Tables() {
		from, given := sources[t.Name]
		if !given {
			in.Notes = append(in.Notes, fmt.Sprintf("table %s starts empty", t.Name))
			continue
		}
		rows := &initialRows{Table: &p.Tables()[i], byChunk: make([][]table.Keyed, p.Layout.Chunks())}
		f, err := in.open(from.File)
		var n int
		if err == nil {
			n, err = rows.index(f, from)
		}
		if err != nil {
			return fmt.Errorf("initial rows of table %q in %s: %w", t.Name, from.File, err)
		}
		if len(from.Slots) > 0 && len(rows.columns) == 1 {
			in.Warnings = append(in.Warnings, fmt.Sprintf("table %q starts from its saved rows without their optimizer "+
				"state: to keep the state, load one whole export, and use the optimizer that trained it", t.Name))
		}
		all, first.RowBytes = append(all, rows), first.RowBytes+int64(n)*(16+t.StateBytes())
		in.Notes = append(in.Notes, fmt.Sprintf("table %s starts from %d rows of %s", t.Name, n, from.File))
	}
	first.Rows = func(chunk int, add func(*snapshot.Section) error) error {
		for _, rows := range all {
			ids, buf := rows.byChunk[chunk], make([]byte, 4*rows.Dim)
			read := func(i int, values []float32) (int64, error) { return ids[i].ID, rows.read(ids[i], values, buf) }
			if err := rows.InitialSections(p.Layout.Chunk(chunk), len(ids), read, add); err != nil {
				return err
			}
		}
		return nil
	}
	return checkMemory(p, all)
}

// index locates the tensors of the named table in f, reads the table's ids, and returns the number of rows.
func (r *initialRows) index(f *checkpoint.TensorFile, from Source) (n int, err error) {
	name := from.Table
	if f.Meta[metaSince] != "" {
		return 0, fmt.Errorf("it has only the rows that changed after step %.20s: give a whole export", f.Meta[metaSince])
	}
	ids, data, err := f.Find(name + idsSuffix)
	if err != nil {
		return 0, err
	}
	if ids.Type != "I64" || len(ids.Shape) != 1 || int64(ids.Shape[0]) > math.MaxUint32 {
		return 0, fmt.Errorf("tensor %q is %s of shape %v, want I64 with one dimension", ids.Name, ids.Type, ids.Shape)
	}
	n, names := ids.Shape[0], []string{name + rowsSuffix}
	rule := f.Meta[name+"."+metaRule]
	if rule != "" && rule != r.Rule.Spec().Name {
		return 0, otherRule(rule, r.Rule.Spec().Name)
	}
	if rule != "" || r.stateFits(f, from) {
		for _, slot := range r.Rule.Spec().Slots {
			names = append(names, stateName(name, slot.Name))
		}
	}
	for _, name := range names {
		t, values, err := f.Find(name)
		if err != nil {
			return 0, err
		}
		encoding, ok := map[string]wire.Encoding{"F32": wire.F32, "F16": wire.F16, "BF16": wire.BF16}[t.Type]
		if !ok || !slices.Equal(t.Shape, []int{n, r.Dim}) {
			return 0, fmt.Errorf("tensor %q is %s of shape %v, want F32, F16 or BF16 of [%d %d] for %[4]d ids and dim %[5]d", name, t.Type, t.Shape, n, r.Dim)
		}
		r.columns = append(r.columns, column{values, encoding})
	}
	return n, r.sortIDs(data, n)
}

// stateFits reports whether f has the saved optimizer state, and that state has exactly the slots of the table's rule.
func (r *initialRows) stateFits(f *checkpoint.TensorFile, from Source) bool {
	slots := r.Rule.Spec().Slots
	for _, slot := range slots {
		if _, _, err := f.Find(stateName(from.Table, slot.Name)); err != nil {
			return false
		}
	}
	return len(slots) == len(from.Slots)
}

// sortIDs reads n row ids, groups them in r.byChunk by the chunk that they hash to, and sorts each group.
func (r *initialRows) sortIDs(data io.Reader, n int) error {
	for chunk := range r.byChunk {
		r.byChunk[chunk] = make([]table.Keyed, 0, n/len(r.byChunk)*21/20)
	}
	buf := make([]byte, 64<<10)
	for i := 0; i < n; {
		b := buf[:min(len(buf), 8*(n-i))]
		if _, err := io.ReadFull(data, b); err != nil {
			return err
		}
		for ; len(b) > 0; b, i = b[8:], i+1 {
			id := int64(le.Uint64(b))
			chunk := &r.byChunk[table.BucketOf(id, len(r.byChunk))]
			*chunk = append(*chunk, table.Keyed{ID: id, Index: uint32(i)})
		}
	}
	var spare []table.Keyed
	for _, ids := range r.byChunk {
		spare = slices.Grow(spare, len(ids))
		table.Sort(ids, spare[:len(ids)])
		for i := 1; i < len(ids); i++ {
			if ids[i].ID == ids[i-1].ID {
				return fmt.Errorf("rows %d and %d both have the id %d: keep one of them", ids[i-1].Index, ids[i].Index, ids[i].ID)
			}
		}
	}
	return nil
}

// read decodes a row's weights into values, followed by its optimizer slots if the file has them. buf is scratch space
// of 4*r.Dim bytes.
func (r *initialRows) read(row table.Keyed, values []float32, buf []byte) error {
	for i, c := range r.columns {
		b, x := buf[:c.encoding.Bytes(r.Dim, nil)], values[i*r.Dim:][:r.Dim]
		if _, err := c.data.ReadAt(b, int64(row.Index)*int64(len(b))); err != nil {
			return fmt.Errorf("initial rows of table %q: %w", r.Name, err)
		}
		c.encoding.Decode(x, b, r.Dim, 0)
		if bad := wire.FirstNonFinite(x); bad >= 0 {
			return fmt.Errorf("initial rows of table %q: row %d, of id %d, has the value %v: %w", r.Name, row.Index, row.ID, x[bad], wire.ErrNotFinite)
		}
	}
	return nil
}

// checkMemory returns an error if the initial rows that hash to one chunk exceed a chunk's share of embedding_memory.
func checkMemory(p *plan.Pipeline, all []*initialRows) error {
	var fullest int64
	counts := map[string]int{}
	for chunk := range p.Layout.Chunks() {
		var bytes int64
		for _, r := range all {
			bytes += int64(len(r.byChunk[chunk])) * r.RowBytes()
			counts[r.Name] += len(r.byChunk[chunk])
		}
		fullest = max(fullest, bytes)
	}
	if fullest <= p.BucketMemory() {
		return nil
	}
	rows := ""
	for _, r := range all {
		rows += fmt.Sprintf(", %d of table %q", counts[r.Name], r.Name)
	}
	need := fullest * int64(p.Layout.Chunks())
	return fmt.Errorf("the initial rows (%s) need %s of embedding_memory, which is %s: raise it, for example to %dMiB", rows[2:],
		measure.FormatBytes(need), measure.FormatBytes(p.EmbeddingMemory), measure.LargerMiB(p.EmbeddingMemory, need))
}
