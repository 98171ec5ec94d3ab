package node

import (
	"encoding/json"
	"fmt"

	"tributary/internal/core/ledger"
)

// heldParts answers which parts of some checkpoints are on this node's disk. The request maps the names of jobs
// to a checkpoint each, and the answer maps them to shard numbers.
func (n *Node) heldParts(req []byte) (any, error) {
	var wanted map[string]ledger.CheckpointID
	if err := json.Unmarshal(req, &wanted); err != nil {
		return nil, fmt.Errorf("held-parts: %w", err)
	}
	held := map[string][]int{}
	for name, id := range wanted {
		if r := n.run([]byte(name)); r != nil {
			// A file that cannot be opened is no copy, so the error adds nothing to the answer.
			_ = r.folder().List(func(found ledger.CheckpointID) bool { return found == id }, func(p ledger.Part, _ uint32) { held[name] = append(held[name], p.Shard) })
		}
	}
	return held, nil
}
