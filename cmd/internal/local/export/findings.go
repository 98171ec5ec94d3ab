package export

import (
	"bytes"
	"context"
	"encoding/json"

	"tributary/cluster/admin"
	"tributary/internal/core/snapshot"
)

// firstRank is the name of the section with the head of rank 0's state.
const firstRank = "rank/0"

// FirstHead returns the head of rank 0's state in checkpoint c, or nil if it has none.
func FirstHead(ctx context.Context, c *admin.Checkpoint) ([]byte, error) {
	for k, f := range c.Files {
		var head []byte
		for i, e := range f.Sections {
			piece, isPiece := snapshot.StatePieceOf(e.Name)
			if e.Name != firstRank && (!isPiece || piece.State != firstRank || piece.Body || piece.At != uint64(len(head))) {
				continue
			}
			read, err := c.Sections(ctx, k, []int{i}, nil)
			if err != nil {
				return nil, err
			}
			head = append(head, read[0].Raw...)
		}
		if head != nil {
			return head, nil
		}
	}
	return nil, nil
}

// Finding is a reason why a job's weights are not those that its script would save. Its name is that of the Python
// package (python/tributary/_launch/final_model.py).
type Finding struct{ Name, Text string }

// Findings returns those reasons, given the head of rank 0's state. Only a torch loop's notes have any.
func Findings(head []byte) (found []Finding) {
	var state struct {
		Notes struct {
			Writes  struct{ After bool }
			OwnEval bool `json:"own_eval"`
		}
	}
	// An optimizer in the workers has a line before the notes.
	if json.Unmarshal(head[bytes.LastIndexByte(head, '\n')+1:], &state) != nil {
		return nil
	}
	if state.Notes.Writes.After {
		found = append(found, Finding{"last-write", "lacks what its loop writes to the parameters after the last step: save model.state_dict() from the script"})
	}
	if state.Notes.OwnEval {
		found = append(found, Finding{"training-weights", "has the weights for training, and its optimizer evaluates other ones: call opt.eval(), and save model.state_dict() from the script"})
	}
	return found
}
