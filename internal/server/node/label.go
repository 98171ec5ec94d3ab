package node

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"tributary/checkpoint"
	"tributary/cluster/authority"
	"tributary/internal/base/private"
	"tributary/internal/core/protocol"
)

// labelFile is the file in a job's folder that holds a copy of the job's entry in the store. It identifies the
// submission that the folder belongs to, and preserves the job's record if the store is lost.
const labelFile = "submitted.json"

type label struct {
	Revision uint64          `json:"revision"`
	Record   json.RawMessage `json:"record"`
	Backup   int             `json:"backup"` // not 0 if the folder was unpacked from a backup and is not restored yet
	job      *protocol.Job   // Record, decoded by identify
}

// identify returns the label of the named job's folder dir. If the label is missing or damaged, the job's record is
// taken from the checkpoints' marker files. The label's job is nil if the folder holds no job of this name.
func (n *Node) identify(dir, name string) label {
	l := readLabel(dir)
	if !l.decode(n.opts.Compiler, name) {
		l = label{Revision: l.Revision, Record: checkpoint.Dir{Path: dir}.Marked()}
		l.decode(n.opts.Compiler, name)
	}
	return l
}

// decode decodes l.Record into l.job, and reports whether it is a valid record of a job with the given name.
func (l *label) decode(c protocol.Compiler, name string) bool {
	if rec, err := c.Decode(l.Record); err == nil && rec.Name == name {
		l.job = rec
	}
	return l.job != nil
}

// readLabel returns the label of the job folder dir, or the zero value if the label is missing or unreadable.
func readLabel(dir string) (l label) {
	if b, err := os.ReadFile(filepath.Join(dir, labelFile)); err != nil || json.Unmarshal(b, &l) != nil {
		return label{}
	}
	return l
}

// writeLabel writes the job's store entry e to the label file in dir, unless the file is up to date. It leaves dir private.
func writeLabel(dir string, e authority.Entry) error {
	private.Close(dir)
	if l := readLabel(dir); l.Revision == e.Revision && bytes.Equal(l.Record, e.Value) { // a restored store reuses revisions
		return nil
	}
	if err := private.MakeDir(dir); err != nil {
		return err
	}
	return checkpoint.WriteFile(filepath.Join(dir, labelFile), fmt.Appendf(nil, `{"revision":%d,"record":%s}`+"\n", e.Revision, e.Value))
}
