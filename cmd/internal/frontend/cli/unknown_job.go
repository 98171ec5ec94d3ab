package cli

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/internal/core/watch"
)

// reportWaits returns a worker's OnWait function, which also lists the cluster's jobs while the named one does not exist.
// Call stop before closing the link.
func reportWaits(ctx context.Context, link *Link, job string) (onWait func(text string), stop func()) {
	if comm.CredsOf(link.Control).IsWorker() { // Such credentials must not see other jobs.
		return Waiting, func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	waits := make(chan struct{}, 1)
	var lister sync.WaitGroup
	lister.Go(func() { listOtherJobs(ctx, link, job, waits) })
	onWait = func(text string) {
		Waiting(text)
		select {
		case waits <- struct{}{}:
		default:
		}
	}
	return onWait, func() {
		cancel()
		lister.Wait()
	}
}

// listOtherJobs reads the cluster's jobs after each wait, and prints them if they have changed. It returns once the job
// exists, or if the store cannot be read: a worker does not need the store.
func listOtherJobs(ctx context.Context, link *Link, job string, waits <-chan struct{}) {
	for printed := ""; ; {
		select {
		case <-ctx.Done():
			return
		case <-waits:
		}
		names, unknown := otherJobs(ctx, link, job)
		if !unknown {
			return
		}
		if list := watch.List(names); len(names) > 0 && list != printed {
			Waiting(fmt.Sprintf("the cluster has no job %q; it has %s", job, list))
			printed = list
		}
	}
}

// otherJobs reports whether the store certainly lacks the job, and then returns the names of the jobs that it has.
func otherJobs(ctx context.Context, link *Link, job string) (names []string, unknown bool) {
	store, err := authority.OpenJetStream(ctx, link.NATS(), authority.JetStreamOptions{})
	if err != nil {
		return nil, false
	}
	defer store.Close() // It was only read.
	if _, err := admin.Job(ctx, store, job); !errors.Is(err, admin.ErrNoJob) {
		return nil, false
	}
	records, _ := admin.Jobs(ctx, store) // A record that cannot be read is left out.
	for _, rec := range records {
		if rec.Name == job { // It has just been submitted.
			return nil, false
		}
		names = append(names, rec.Name)
	}
	return names, true
}
