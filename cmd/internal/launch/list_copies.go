package launch

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/follow"
	"tributary/cmd/internal/machines"
)

// copyPatience is how long a launcher waits for copies that no machine is able to make.
const copyPatience = 10 * time.Second

// mayLoseFiles reports whether the machine's checkpoint files may vanish with it, while other machines could keep them.
func (m *listed) mayLoseFiles() bool {
	v := m.peers.View()
	return v[m.Place].Notice && v.Any(machines.State.TakesCopies) && !m.isShared()
}

// copyOnNotice makes the other machines copy this one's checkpoint files as soon as it gets a signal, even while its
// scripts still end: a cloud may take the machine away within seconds. The caller must call stop.
func (m *listed) copyOnNotice(signalled context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		select {
		case <-signalled.Done():
		case <-ctx.Done():
			return
		}
		m.peers.Update(func(s *machines.State) { s.Notice = true })
		for ok := true; ok; ok = admin.Sleep(ctx, 4*retryEvery) {
			m.node.Load().SetDeparting(m.mayLoseFiles())
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// awaitLastDuty waits until the launcher, which is in the phase Closing, may exit or return to the handshake.
func (m *listed) awaitLastDuty() machines.Status {
	for {
		s := m.awaitDuty(context.Background())
		if s.Duty != machines.Copy {
			return s
		}
		if err := m.awaitCopies(); err != nil {
			m.warnToKeepFolder(err)
		}
		m.peers.Update(func(s *machines.State) { s.Copied = true })
	}
}

// awaitCopies waits until the machines without a signal have all checkpoint files of this one. The servers choose other
// receivers if one of those gets a signal too.
func (m *listed) awaitCopies() error {
	line := waitingLine{out: m.out}
	left, progressed, untroubled := 0, time.Now(), time.Now()
	for ; m.mayLoseFiles(); admin.Sleep(context.Background(), retryEvery) {
		uncopied, trouble := m.node.Load().SetDeparting(true)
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
		line.show(fmt.Sprintf("the machines that stay to copy checkpoint files from this one (%d left)", uncopied))
	}
	return nil
}

func (m *listed) warnToKeepFolder(why error) {
	m.out.say("warning: keep the folder %s of this machine, because the others lack some of its checkpoint files: %v", m.cmd.Dir, why)
}
