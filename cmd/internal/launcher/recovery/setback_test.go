package recovery

import (
	"testing"
	"time"

	"tributary/cmd/internal/launcher/machines"
)

// startWithoutParts restarts a and b, which lack a part of the checkpoint at step 20. c stays away.
func (r *run) startWithoutParts() (mount func()) {
	r.keepFirstBackups("checkpoint.keep=1")
	r.trains(13, 23)
	r.await("the removal of the older parts", func() bool { return r.files("gen-*-10.shard-0.db") == nil })
	r.killAll()
	mount = r.unmount("gen-*-20.shard-0.db")
	r.restartAll(2)
	return mount
}

// A launcher with a private job, or without --until-finished, does not recover.
func TestStartRestoresWithoutTheAbsentOnlyIfAllRecover(t *testing.T) {
	inRun(t, 3, func(r *run) {
		r.startWithoutParts()
		r.machines[1].Update(func(s *machines.State) { s.Recovers = false })
		opened := meanwhile(func() error { return r.machines[0].open("") })
		if time.Sleep(30 * time.Second); r.history().Step() != 20 {
			r.Error("the checkpoint was given up")
		}
		r.machines[1].Update(func(s *machines.State) { s.Recovers = true })
		r.check(opened())
		r.machines[0].says("waits no longer for c")
		r.trains(10, 12)
	})
}

func TestDamagedBackupsLeaveTheRunWaitingForTheAbsent(t *testing.T) {
	inRun(t, 3, func(r *run) {
		mount := r.startWithoutParts()
		for _, m := range r.machines[:2] {
			r.truncate(m.backupPath())
		}
		opened := meanwhile(func() error { return r.machines[0].open("") })
		r.machines[0].says("on b cannot be read")
		mount()
		r.startAll()
		r.check(opened())
		r.trains(20, 22)
	})
}
