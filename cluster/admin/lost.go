package admin

import (
	"context"
	"errors"
	"strings"

	"tributary/cluster/authority"
	"tributary/internal/server/store"
)

// Lost returns the names of the jobs that wait to be restored.
func Lost(ctx context.Context, a authority.Authority) (names []string, err error) {
	entries, err := a.List(ctx, LostKey(""))
	for _, e := range entries {
		names = append(names, strings.TrimPrefix(e.Key, LostKey("")))
	}
	return names, err
}

// CheckLost returns a [*LostError] if a job waits to be restored.
func CheckLost(ctx context.Context, a authority.Authority, job string) error {
	e, err := a.Get(ctx, LostKey(job))
	if errors.Is(err, authority.ErrNotFound) || errors.Is(err, authority.ErrBadKey) {
		return nil
	}
	if err != nil {
		return err
	}
	return &LostError{Job: job, LostJob: store.DecodeLost(e.Value)}
}
