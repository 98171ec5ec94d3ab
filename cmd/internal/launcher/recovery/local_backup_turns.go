package recovery

import (
	"context"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/launcher/machines"
	"tributary/internal/base/wake"
)

// This file decides which machines write local backups, and when.

// turnPatience is how long a machine waits for the backups of others, since their disks may hang.
const turnPatience = 15 * time.Minute

func (k *LocalBackups) isKeeper() bool { return k.m.view().IsKeeper(k.m.Place) }

// Run keeps each job's first checkpoint, and then one every hour, while the machine works.
func (k *LocalBackups) Run(ctx context.Context, c Cluster) {
	ctx, done := machines.While(ctx, k.m.Peers, machines.Work)
	defer done()
	for admin.Sleep(ctx, wake.Align(2*time.Second)) {
		if names := k.due(ctx, c); names != nil && !k.m.view().Any(lacksParts) {
			k.inTurn(ctx, func() { k.keep(ctx, c, names, func(string) {}) })
		}
	}
}

// inTurn calls write after the machines at earlier places have written their backups, so that training keeps most of the
// links.
func (k *LocalBackups) inTurn(ctx context.Context, write func()) {
	k.m.Peers.Tell(machines.ShelfChanged(func(s *machines.Shelf) { s.BacksUp = true }))
	defer k.m.Peers.Tell(machines.ShelfChanged(func(s *machines.Shelf) { s.BacksUp = false }))
	waiting, cancel := context.WithTimeout(ctx, turnPatience)
	defer cancel()
	admin.Sleep(waiting, 2*retryEvery) // The others may be due at the same moment.
	machines.Await(waiting, k.m.Peers, func(s machines.Status) bool {
		return !s.View[:k.m.Place].Any(func(s machines.State) bool { return s.BacksUp })
	})
	write()
}

// KeepLast keeps the checkpoints at which the jobs have ended. It first leaves the links to the machines with a notice,
// whose parts have no other copies yet.
func (k *LocalBackups) KeepLast(ctx context.Context, c Cluster) {
	if k.m.Folder.IsShared(k.m.view()) {
		return
	}
	waiting, cancel := context.WithTimeout(ctx, follow.Silence)
	defer cancel()
	machines.Await(waiting, k.m.Peers, func(s machines.Status) bool {
		return !s.View.Any(func(s machines.State) bool { return s.HasNotice() && !s.Copied })
	})
	if ctx.Err() != nil || !k.isKeeper() {
		return
	}
	progress := follow.NewPatience(ctx, follow.NoTimeout, func(text string) { k.m.Say("keeping a local backup: %s", text) })
	defer progress.End()
	k.keep(ctx, c, k.m.Folder.Jobs(), progress.Advance)
}
