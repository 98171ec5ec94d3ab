package recovery

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/launcher/machines"
)

// copyPatience is how long a launcher waits for copies that no machine is able to make.
const copyPatience = 10 * time.Second

// Departure lets a machine that got a signal leave only when the machines without one have its checkpoint files.
type Departure struct {
	m            Machine
	setDeparting SetDeparting
	isShared     func() bool // reports whether the folder was shared at the first call, which follows a signal
}

// SetDeparting is the method of that name of the machine's server.
type SetDeparting func(departs bool) (uncopied int, trouble string)

// NewDeparture returns the Departure of a machine.
func NewDeparture(m Machine, server SetDeparting) *Departure {
	return &Departure{m: m, setDeparting: server, isShared: sync.OnceValue(func() bool { return m.Folder.IsShared(m.view()) })}
}

// mayLoseFiles reports whether the machine's checkpoint files may vanish with it, while other machines could keep them.
func (d *Departure) mayLoseFiles() bool {
	v := d.m.view()
	return v[d.m.Place].Notice && v.Any(machines.State.TakesCopies) && !d.isShared()
}

// CopyOnNotice makes the other machines copy this one's checkpoint files as soon as it gets a signal, even while its
// scripts still end: a cloud may take the machine away within seconds. The caller must call stop.
func (d *Departure) CopyOnNotice(signalled context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		select {
		case <-signalled.Done():
		case <-ctx.Done():
			return
		}
		d.m.Peers.Tell(machines.Noticed())
		for ok := true; ok; ok = admin.Sleep(ctx, 4*retryEvery) {
			d.setDeparting(d.mayLoseFiles())
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// AwaitLastDuty waits until the launcher, which is in the phase Closing, may exit or return to the handshake.
func (d *Departure) AwaitLastDuty() machines.Status {
	for {
		s := machines.AwaitDuty(context.Background(), d.m.Peers, d.m.Say)
		if s.Duty != machines.Copy {
			return s
		}
		if err := d.awaitCopies(); err != nil {
			d.warnToKeepFolder(err)
		}
		d.m.Peers.Tell(machines.CopiesEnded())
	}
}

// awaitCopies waits until the machines without a signal have all checkpoint files of this one. The servers choose other
// receivers if one of those gets a signal too.
func (d *Departure) awaitCopies() error {
	line := machines.WaitingLine{Say: d.m.Say}
	left, progressed, untroubled := 0, time.Now(), time.Now()
	for ; d.mayLoseFiles(); admin.Sleep(context.Background(), retryEvery) {
		uncopied, trouble := d.setDeparting(true)
		if uncopied != left {
			left = uncopied
			progressed = time.Now()
		}
		if trouble == "" {
			untroubled = time.Now()
		}
		switch {
		case uncopied == 0:
			return nil
		case time.Since(untroubled) > copyPatience:
			return errors.New(trouble)
		case time.Since(progressed) > follow.Silence:
			return fmt.Errorf("no file was copied for %v", follow.Silence)
		}
		line.Show(fmt.Sprintf("the machines that stay to copy checkpoint files from this one (%d left)", uncopied))
	}
	return nil
}

// WarnIfUncopied warns if the other machines lack files of this one, whose handover has failed for the given reason.
func (d *Departure) WarnIfUncopied(why error) {
	if uncopied, _ := d.setDeparting(false); uncopied > 0 && !d.isShared() {
		d.warnToKeepFolder(why)
	}
}

func (d *Departure) warnToKeepFolder(why error) {
	d.m.Say("warning: keep the folder %s of this machine, because the others lack some of its checkpoint files: %v", d.m.Folder.Dir, why)
}
