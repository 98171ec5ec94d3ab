package localrun

import (
	"context"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/internal/core/ledger"
)

// OpenOnServers returns a job whose latest checkpoint the given running servers have together. It needs no store, because
// the decisions come from the folder.
func (r *Run) OpenOnServers(ctx context.Context, h *History, servers []string, ask admin.Requester) (*SavedJob, error) {
	j := r.newSavedJob()
	j.Record, j.plan, j.state, j.remote = h.Record, h.Plan, &h.State, ask
	ops := []authority.Op{{Key: admin.RecordKey(h.Record.Name), Value: (&ledger.Record{State: h.State}).Encode()}}
	for _, name := range servers {
		ops = append(ops, authority.Op{Key: admin.NodePrefix + name, Value: []byte("{}")})
	}
	for _, op := range ops {
		if _, err := j.store.CAS(ctx, op); err != nil {
			return nil, err
		}
	}
	files, err := j.Checkpoint(ctx, func(string) {})
	if err != nil {
		return nil, err
	}
	files.Close()
	return j, nil
}
