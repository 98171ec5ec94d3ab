package admin

import (
	"context"
	"encoding/json"
	"slices"
	"sync"

	"github.com/nats-io/nats.go"

	"tributary/cluster/authority"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
)

// CountCopies fills in the number of checkpoint copies, and the servers that hold each shard's file, in the statuses of
// jobs that have ended with a checkpoint. It queries every live server, because servers exchange no heartbeats about
// such jobs. Servers that do not reply within a second are listed as uncounted.
func CountCopies(ctx context.Context, nc *nats.Conn, a authority.Authority, statuses ...*watch.Status) error {
	wanted, parts := map[string]ledger.CheckpointID{}, map[string]int{}
	for _, s := range statuses {
		if !s.Ended() && s.State != watch.Unknown {
			continue
		}
		rec, err := Job(ctx, a, s.Job)
		if err != nil {
			return err
		}
		decided, err := ReadDecided(ctx, a, s.Job, ledger.State{})
		if err != nil {
			continue // the status says why the record cannot be read
		}
		if led := decided.Sum(); len(led.Cuts) > 0 && (s.Ended() || led.Rests()) {
			wanted[s.Job], parts[s.Job] = led.Newest(), led.Parts(led.Newest(), len(rec.Owners))
		}
	}
	if len(wanted) == 0 {
		return nil
	}
	servers, err := Nodes(ctx, a)
	if err != nil {
		return err
	}
	held, silent, err := heldParts(ctx, nc, servers, wanted)
	if err != nil {
		return err
	}
	for _, s := range statuses {
		if _, counted := wanted[s.Job]; !counted {
			continue
		}
		fewest := len(servers)
		for k := range parts[s.Job] {
			var holders []string
			for i, name := range servers {
				if slices.Contains(held[i][s.Job], k) {
					holders = append(holders, name)
				}
			}
			if fewest = min(fewest, len(holders)); len(s.Shards) == parts[s.Job] {
				s.Shards[k].Holders = holders
			}
		}
		s.Copies, s.Uncounted = &fewest, silent
	}
	return nil
}

// heldParts returns, for each server and job, the parts of the wanted checkpoint that the server has. silent names the
// servers that gave no answer.
func heldParts(ctx context.Context, nc *nats.Conn, servers []string, wanted map[string]ledger.CheckpointID) (held []map[string][]int, silent []string, err error) {
	req, err := json.Marshal(wanted)
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), answerTime) // the end of ctx must not look like lost copies
	defer cancel()
	held, errs := make([]map[string][]int, len(servers)), make([]error, len(servers))
	var wg sync.WaitGroup
	for i, name := range servers {
		wg.Go(func() { errs[i] = Ask(ctx, nc, name, "held-parts", req, &held[i]) })
	}
	wg.Wait()
	for i, name := range servers {
		if errs[i] != nil {
			silent = append(silent, name)
		}
	}
	return held, silent, nil
}
