package checkpoint

import (
	"fmt"

	"tributary/internal/core/table"
	"tributary/layout"
)

// The tensors of an exported table are named as the table, with these suffixes.
const (
	idsSuffix  = ".ids"
	rowsSuffix = ".rows"
)

// SafetensorsHeaderWithTables is like [SafetensorsHeader] for a model with embedding tables, of which table i has
// rows[i] rows. The header is followed by the ids of every table as little-endian int64, then the weights of every
// table's rows, and last the parameters of l without [table.Padding]. The ids come first so that they are aligned.
func SafetensorsHeaderWithTables(l *layout.Layout, tables []table.Table, rows []int64, meta map[string]string) ([]byte, error) {
	var h header
	for i := range tables {
		h.add(tables[i].Name+idsSuffix, "I64", 8, []int{int(rows[i])})
	}
	for i := range tables {
		h.add(tables[i].Name+rowsSuffix, "F32", 4, []int{int(rows[i]), tables[i].Dim})
	}
	h.addParameters(table.Unpadded(l.Tensors))
	return h.encode(meta)
}

// HasTable reports whether a safetensors file has the ids and the rows of the named embedding table.
func HasTable(path, name string) (bool, error) {
	f, r, err := openSafetensors(path)
	if err != nil {
		return false, err
	}
	defer f.Close() // only read
	head, _, err := splitSafetensors(r)
	if err != nil {
		return false, fmt.Errorf("%w: %s: %w", ErrSafetensors, path, err)
	}
	return head[name+idsSuffix] != nil && head[name+rowsSuffix] != nil, nil
}
