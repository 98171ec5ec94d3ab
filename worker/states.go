package worker

import (
	"context"
	"fmt"

	"tributary/comm/wire"
	"tributary/internal/client"
)

// states maps a rank, or a client in a federated job, to the vector that it keeps between steps.
type states map[int][]float32

// load fetches the stored states of the ranks that work newly assigns to this worker. Each state has n values.
func (s states) load(ctx context.Context, w *client.Worker, work *client.Work, n int) error {
	for _, rank := range work.Gained {
		client := work.Client(rank)
		delete(s, client)
		if work.Step == 0 {
			continue
		}
		b, err := w.LoadState(ctx, rank, work.Step)
		if err != nil {
			return err
		}
		if len(b) == 0 { // None of its contributions has been applied yet.
			continue
		}
		if len(b) != 4*n {
			return fmt.Errorf("the state of rank %d has %d bytes, want %d", rank, len(b), 4*n)
		}
		s[client] = make([]float32, n)
		wire.CopyFloat32s(s[client], b)
	}
	return nil
}
