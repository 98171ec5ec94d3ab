package serve

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/comm/keys"
	"tributary/internal/core/ledger"
	"tributary/job"
)

// updateCluster follows up after the brokers have received the list of revoked credentials. It clears the coordination
// store's flag that revocations may have been lost, and removes a revoked site from its jobs, so that another site can
// register. A failure is only a warning, because the brokers enforce the revocations anyway.
func (c *KeysCmd) updateCluster(ctx context.Context, folder *keys.Folder) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	if err := c.updateStore(ctx, folder); err != nil {
		fmt.Fprintf(os.Stderr, "warning: the brokers have the change, but the jobs were not told: %v; repeat this command later\n", err)
	}
}

func (c *KeysCmd) updateStore(ctx context.Context, folder *keys.Folder) error {
	nc, err := folder.Connect(c.NATS)
	if err != nil {
		return err
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err == nil {
		_, err = js.KeyValue(ctx, "tributary")
	}
	if errors.Is(err, jetstream.ErrBucketNotFound) {
		return nil // No server has created the store yet, so there is nothing to update.
	} else if err != nil {
		return err
	}
	store, err := authority.OpenJetStream(ctx, nc, authority.JetStreamOptions{})
	if err != nil {
		return err
	}
	defer store.Close()
	if err := admin.SetRevocationsInDoubt(ctx, store, false); err != nil || c.Revoke == "" {
		return err
	}
	jobs, err := admin.Jobs(ctx, store)
	for _, rec := range jobs {
		err = errors.Join(err, c.freePlace(ctx, nc, store, rec))
	}
	return err
}

// freePlace removes the revoked site from a job that has not finished, if it is registered there.
func (c *KeysCmd) freePlace(ctx context.Context, nc *nats.Conn, store authority.Authority, rec *job.Record) error {
	if !rec.Spec.HasRegisteredClients() {
		return nil
	}
	decided, err := admin.ReadDecided(ctx, store, rec.Name, ledger.State{})
	if err != nil {
		return err
	}
	if led := decided.Sum(); led.Finished || !slices.Contains(led.Clients, c.Revoke) {
		return nil
	}
	if err := admin.RemoveSite(ctx, nc, rec, c.Revoke, false); err != nil {
		return fmt.Errorf("job %q: %w", rec.Name, err)
	}
	fmt.Fprintf(cli.Out, "%s is removed from job %q, and a new site can replace it\n", c.Revoke, rec.Name)
	return nil
}
