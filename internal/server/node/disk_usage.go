package node

import (
	"fmt"
	"path/filepath"

	"tributary/checkpoint"
	"tributary/comm"
)

// diskUsage answers with the [checkpoint.Usage] of the job whose name is req. The job need not run on this node.
func (n *Node) diskUsage(req []byte) (any, error) {
	if err := comm.ValidToken(string(req)); err != nil {
		return nil, fmt.Errorf("name of a job: %w", err)
	}
	dir, err := filepath.Abs(n.folderOf(string(req)))
	if err != nil {
		return nil, err
	}
	return checkpoint.Dir{Path: dir}.Usage(), nil
}
