package serve

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm/keys"
)

// updateCluster records in the coordination store that the brokers have all revocations. The revocations hold whether or
// not that succeeds, so a failure is only a warning.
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
		return nil // The first server creates the store.
	} else if err != nil {
		return err
	}
	store, err := authority.OpenJetStream(ctx, nc, authority.JetStreamOptions{})
	if err != nil {
		return err
	}
	defer store.Close()
	return admin.SetRevocationsInDoubt(ctx, store, false)
}
