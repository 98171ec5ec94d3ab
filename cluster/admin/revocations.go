package admin

import (
	"context"
	"errors"

	"tributary/cluster/authority"
)

// revocationsKey exists in the store from a restore until the holder of the signing keys has sent all revocations again.
const revocationsKey = "revocations-in-doubt"

// ResendRevocations is the advice for a cluster whose revocations are in doubt.
const ResendRevocations = "brokers with a read-only or new --keys folder lose revocations with their store, and then admit revoked files; " +
	"on the trusted machine, run: tributary keys DIR --revocations"

// RevocationsInDoubt reports whether the brokers may have lost revocations together with their store.
func RevocationsInDoubt(ctx context.Context, a authority.Authority) (bool, error) {
	_, err := a.Get(ctx, revocationsKey)
	if errors.Is(err, authority.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// SetRevocationsInDoubt sets what [RevocationsInDoubt] reports.
func SetRevocationsInDoubt(ctx context.Context, a authority.Authority, doubt bool) error {
	entry, err := a.Get(ctx, revocationsKey)
	switch missing := errors.Is(err, authority.ErrNotFound); {
	case missing && doubt:
		_, err = a.CAS(ctx, authority.Op{Key: revocationsKey, Value: []byte("true")})
	case missing:
		return nil
	case err == nil && !doubt:
		_, err = a.CAS(ctx, authority.Op{Key: revocationsKey, Expect: entry.Revision, Delete: true})
	}
	return err
}
