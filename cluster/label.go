package cluster

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"tributary/checkpoint"
	"tributary/cluster/authority"
)

// labelFile, in a job's folder, is the job's entry in the store as this server last saw it. The
// revision tells a deleted job from a later one of its name; the record outlives a lost store.
const labelFile = "submitted.json"

type label struct {
	Revision uint64          `json:"revision"`
	Record   json.RawMessage `json:"record"`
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
	if readLabel(dir).Revision == e.Revision {
		return nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return checkpoint.WriteFile(filepath.Join(dir, labelFile), fmt.Appendf(nil, `{"revision":%d,"record":%s}`+"\n", e.Revision, e.Value))
}
