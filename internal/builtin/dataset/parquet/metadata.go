package parquet

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"tributary/internal/builtin/dataset"
)

// frame holds the metadata that pandas records about a data frame.
type frame struct {
	Index []any `json:"index_columns"` // Each is the name of a column, or the description of a range that is not stored.
}

// frameOf returns nil for a file that pandas did not write.
func frameOf(f *parquet.File) *frame {
	text, _ := f.Lookup("pandas")
	out := &frame{}
	if json.Unmarshal([]byte(text), out) != nil {
		return nil
	}
	return out
}

// hasIndex reports whether the frame's metadata name a column as its index.
func (f *frame) hasIndex(name string) bool { return f != nil && slices.Contains(f.Index, any(name)) }

// classLabels returns the names of the classes in each column that Hugging Face stored as a ClassLabel.
func classLabels(f *parquet.File) map[string][]string {
	text, _ := f.Lookup("huggingface")
	var meta struct {
		Info struct{ Features map[string]json.RawMessage }
	}
	labels := map[string][]string{}
	if json.Unmarshal([]byte(text), &meta) != nil {
		return labels
	}
	for name, raw := range meta.Info.Features {
		var feature struct {
			Type  string `json:"_type"`
			Names []string
		}
		if json.Unmarshal(raw, &feature) == nil && feature.Type == "ClassLabel" {
			labels[name] = append([]string{}, feature.Names...)
		}
	}
	return labels
}

// typeOf returns what the file declares about a column that decoder reads. The decoder is nil for lists and records.
func typeOf(name string, decoder *column, frame *frame, classes []string) dataset.ColumnType {
	t := dataset.ColumnType{Index: frame.hasIndex(name) || strings.HasPrefix(name, "__null_dask_index__")}
	switch {
	case decoder == nil:
	case decoder.number != nil && classes != nil:
		t.Classes, t.Text = classes, true
	default:
		t.Text = decoder.strings
	}
	return t
}

// checkCodecs refuses a compression that the library lacks, which it would report like damage.
func checkCodecs(f *parquet.File, used []int) error {
	names := map[format.CompressionCodec]string{format.Lz4: "Hadoop's LZ4", format.LZO: "LZO"}
	for _, group := range f.Metadata().RowGroups {
		for _, i := range used {
			if name, ok := names[group.Columns[i].MetaData.Codec]; ok {
				return fmt.Errorf("is compressed with %s, which is not supported: write it with the compression snappy, zstd or gzip, "+
					`or convert it with pandas.read_parquet(path).to_parquet("table.parquet")`, name)
			}
		}
	}
	return nil
}
