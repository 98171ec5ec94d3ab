package node

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"tributary/checkpoint"
	"tributary/cluster/authority"
	"tributary/job"
)

// labelFile, in a job's folder, is the job's entry in the store as this server last saw it. It
// says which submission of the name the folder belongs to, and its record outlives a lost store.
const labelFile = "submitted.json"

type label struct {
	Revision uint64          `json:"revision"`
	Record   json.RawMessage `json:"record"`
	job      *job.Record     // Record, decoded by identify
}

// identify returns the label of the folder of a job. If it is missing or damaged, the record comes from the
// marks of the checkpoints. The label's job is nil if the folder names no job of this name.
func identify(dir, name string) label {
	l := readLabel(dir)
	if !l.decode(name) {
		l = label{Revision: l.Revision, Record: checkpoint.Dir{Path: dir}.Marked()}
		l.decode(name)
	}
	return l
}

// decode sets l.job and reports whether the record is of a job of this name.
func (l *label) decode(name string) bool {
	if rec, err := job.DecodeRecord(l.Record); err == nil && rec.Name == name {
		l.job = rec
	}
	return l.job != nil
}

// readLabel returns the label of a job's folder; the zero value if it has none that can be read.
func readLabel(dir string) (l label) {
	if b, err := os.ReadFile(filepath.Join(dir, labelFile)); err != nil || json.Unmarshal(b, &l) != nil {
		return label{}
	}
	return l
}

// writeLabel labels a folder as that of the job in e.
func writeLabel(dir string, e authority.Entry) error {
	if l := readLabel(dir); l.Revision == e.Revision && bytes.Equal(l.Record, e.Value) { // an old store gives revisions again
		return nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return checkpoint.WriteFile(filepath.Join(dir, labelFile), fmt.Appendf(nil, `{"revision":%d,"record":%s}`+"\n", e.Revision, e.Value))
}
