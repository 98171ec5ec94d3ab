package jobfile

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"tributary/internal/builtin/search"
	"tributary/job"
	"tributary/layout"
)

// Field documents one field of a job file, for `tributary fields` and docs/reference/job-fields.md.
type Field struct {
	Path    string `json:"path"`    // such as optimizer.rule; items of lists as in model.tensors[].name
	Default string `json:"default"` // "none" for an empty string or list
	Range   string `json:"range"`
	Meaning string `json:"meaning"`
}

// OnResume says whether the field can change when a job is resumed: "yes", the entries of a map that can, or "".
func (f Field) OnResume() string {
	whole, entries := job.CanChange(f.Path)
	if whole {
		return "yes"
	}
	if strings.HasSuffix(f.Path, ".hyper") {
		return strings.Join(entries, ", ")
	}
	return ""
}

// Fields returns the documentation of all fields of a job file, in the order of the manual.
func Fields() []Field {
	defaults := defaults()
	all := slices.Clone(about)
	for i := range all {
		all[i].Default = defaults[all[i].Path]
	}
	return all
}

// shared lists the sections that have the same fields as another section, and are documented only there.
var shared = []string{"federated.local.schedule", "decentralized.partition", "decentralized.local"}

// defaults returns the default of each field as text, by path. For optional sections such as federated, it has the
// defaults that apply once a file names the section.
func defaults() map[string]string {
	out := map[string]string{}
	var walk func(v reflect.Value, path string)
	walk = func(v reflect.Value, path string) {
		for i := range v.NumField() {
			tag := fieldName(v.Type().Field(i))
			if tag == "" || tag == "-" || slices.Contains(shared, path+tag) {
				continue
			}
			if x := v.Field(i); x.Kind() != reflect.Struct {
				out[path+tag] = defaultText(x)
			} else if path != "" || tag != "federated" && tag != "decentralized" && tag != "search" {
				walk(x, path+tag+".")
			}
		}
	}
	walk(reflect.ValueOf(job.Default()).Elem(), "")
	walk(reflect.ValueOf(&layout.Tensor{}).Elem(), "model.tensors[].")
	walk(reflect.ValueOf(&job.Group{}).Elem(), "optimizer.groups[].")
	walk(reflect.ValueOf(&DefaultSearch).Elem(), "search.")
	walk(reflect.ValueOf(&search.Dimension{}).Elem(), "search.over[].")
	walk(reflect.ValueOf(&defaultFederated).Elem(), "federated.")
	walk(reflect.ValueOf(&defaultFederated.Partition).Elem(), "data.partition.")
	walk(reflect.ValueOf(&defaultDecentralized).Elem(), "decentralized.")
	walk(reflect.ValueOf(&defaultDiLoCo).Elem(), "diloco.")
	walk(reflect.ValueOf(&defaultLearners).Elem(), "learners.")
	walk(reflect.ValueOf(job.Embedding{}.WithDefaults()), "embeddings.NAME.")
	out["embedding_memory"], out["embeddings.NAME.admit"] = job.DefaultEmbeddingMemory.String(), "1"
	return out
}

// defaultText formats a default value as it would be written in a job file.
func defaultText(v reflect.Value) string {
	if v.IsZero() && (v.Kind() == reflect.Slice || v.Kind() == reflect.String || v.Kind() == reflect.Map) {
		return "none"
	}
	b, err := json.Marshal(v.Interface())
	if err != nil {
		return fmt.Sprint(v.Interface())
	}
	return strings.Trim(string(b), `"`)
}
