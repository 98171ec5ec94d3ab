package client_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"tributary/internal/client"
)

// twoSites registers two clients, and returns them in their second round, in which the first has pushed. It also returns
// the work of the second.
func (j servedJob) twoSites() (a, b *client.Worker, work *client.Work) {
	a, b = j.join("a"), j.join("b")
	for _, w := range []*client.Worker{a, b} {
		_, err := w.Register(j.ctx, client.AnyNumber)
		j.check(err)
	}
	j.push(a, j.pull(a), 1)
	if work = j.pull(b); b.AwaitRetry(j.ctx, work, "raised OSError") {
		j.Error("a site that has never delivered an update tries again")
	}
	j.push(b, work, 1)
	j.push(a, j.pull(a), 1)
	return a, b, j.pull(b)
}

const twoSitesJob = "data: {name: local}, federated: {clients: 2, rounds: 2}, timeouts: {retry: 2s}, "

// The test runs in virtual time.
func TestNeededSiteTriesAgainForTenMinutes(t *testing.T) {
	serveJob(t, twoSitesJob+"closing: {quorum: 2}", nil, func(j servedJob) {
		a, b, work := j.twoSites()
		ctx, cancel := context.WithTimeout(j.Context(), 15*time.Minute)
		defer cancel()
		j.ctx = ctx
		var pauses []float64
		for failed := time.Now(); b.AwaitRetry(j.ctx, work, "raised OSError"); failed = time.Now() {
			pauses = append(pauses, time.Since(failed).Truncate(time.Second).Seconds())
		}
		if want := append([]float64{1, 2, 4, 8, 16, 32}, slices.Repeat([]float64{60}, 9)...); !slices.Equal(pauses, want) {
			j.Errorf("the site pauses for %v seconds, want %v", pauses, want)
		}
		_, err := a.Pull(j.ctx)
		j.wantText(err, "without site b, whose training has failed for 10m")
		j.wantText(err, "raised OSError")
	})
}

func TestSpareSiteDoesNotTryAgain(t *testing.T) {
	serveJob(t, twoSitesJob+"closing: {quorum: 1}", nil, func(j servedJob) {
		if _, b, work := j.twoSites(); b.AwaitRetry(j.ctx, work, "raised OSError") {
			j.Error("the site tries again, although the round has its quorum")
		}
	})
}
