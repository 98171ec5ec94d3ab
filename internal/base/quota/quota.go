// Package quota fits JetStream streams into the limits of a NATS account, and names the limits that they cannot meet.
package quota

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
)

// If an account demands a size for each stream, a stream gets between leastBytes and mostBytes.
const (
	leastBytes = 1 << 20
	mostBytes  = 1 << 30
)

// Unlimited is the size of a stream without a limit.
const Unlimited = -1

var (
	// ErrExceeded is wrapped by the errors that name a limit. Only the account's administrator can remove their cause.
	ErrExceeded = errors.New("the NATS account has no room for the store")
	// ErrReplicas accompanies ErrExceeded if the account has no tier for the number of replicas.
	ErrReplicas = errors.New("it has no JetStream tier")
)

// These errors match the server's refusals of a new stream.
var (
	errNoPeers      = &jetstream.APIError{ErrorCode: 10005}
	errMaxStreams   = &jetstream.APIError{ErrorCode: 10027}
	errNoStorage    = &jetstream.APIError{ErrorCode: 10047}
	errSizeRequired = &jetstream.APIError{ErrorCode: 10113}
	errNoTier       = &jetstream.APIError{ErrorCode: 10120}
)

// Tier returns the usage and the limits that apply to streams with the given number of replicas, if any do.
func Tier(account *jetstream.AccountInfo, replicas int) (jetstream.Tier, bool) {
	if len(account.Tiers) == 0 {
		return account.Tier, true
	}
	tier, ok := account.Tiers[fmt.Sprint("R", replicas)]
	return tier, ok
}

// Size returns the size of a new stream in bytes, or [Unlimited] if the account demands none. A size reserves storage,
// so it leaves half of the free storage to the account's other users.
func Size(account *jetstream.AccountInfo, replicas int) (int64, error) {
	tier, ok := Tier(account, replicas)
	if !ok {
		return 0, fmt.Errorf("%w: %w R%d; ask its administrator for one", ErrExceeded, ErrReplicas, replicas)
	}
	limits := tier.Limits
	if limits.MaxStreams > 0 && tier.Streams >= limits.MaxStreams {
		return 0, fmt.Errorf("%w: it has reached its max_streams of %d; raise that limit, or delete a stream", ErrExceeded, limits.MaxStreams)
	}
	size := int64(mostBytes)
	if limits.MaxStore >= 0 {
		size = limits.MaxStore - int64(max(tier.Store, tier.ReservedStore))
		if len(account.Tiers) == 0 { // Without tiers, each replica counts.
			size /= int64(replicas)
		}
		size = min(size/2, mostBytes)
	}
	switch {
	case size <= 0 || limits.MaxBytesRequired && size < leastBytes:
		return 0, fmt.Errorf("%w: too little of its max_file of %d bytes is free; raise that limit, or delete a stream", ErrExceeded, limits.MaxStore)
	case !limits.MaxBytesRequired:
		return Unlimited, nil
	case limits.StoreMaxStreamBytes > 0:
		return min(size, limits.StoreMaxStreamBytes), nil
	}
	return size, nil
}

// Create calls create, which makes a stream of the given size, until the size suits the account and its servers.
func Create(ctx context.Context, js jetstream.JetStream, replicas int, create func(size int64) error) error {
	refusal := create(Unlimited)
	if !isLimit(refusal) {
		return refusal
	}
	account, err := js.AccountInfo(ctx)
	if err != nil {
		return fmt.Errorf("%w; reading the account's limits: %w", refusal, err)
	}
	size, err := Size(account, max(1, replicas))
	if err != nil {
		return err
	}
	if size == Unlimited {
		return refusal
	}
	// The servers may have less storage than the account allows, and they do not tell how much.
	for err = create(size); lacksStorage(err); err = create(size) {
		if size /= 2; size < leastBytes {
			return fmt.Errorf("%w: %v; raise the account's max_file or the servers' max_file_store", ErrExceeded, err)
		}
	}
	return err
}

func isLimit(err error) bool {
	return errors.Is(err, errSizeRequired) || errors.Is(err, errMaxStreams) || errors.Is(err, errNoTier) || errors.Is(err, errNoStorage)
}

func lacksStorage(err error) bool {
	return errors.Is(err, errNoStorage) || errors.Is(err, errNoPeers) && strings.Contains(err.Error(), "insufficient storage")
}
