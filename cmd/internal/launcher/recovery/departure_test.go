package recovery

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"tributary/cmd/internal/launcher/machines"
)

// depart does what a launcher does from a signal to its exit, once the job has stopped.
func (m *machine) depart() {
	signalled, signal := context.WithCancel(m.life)
	signal()
	defer m.departure.CopyOnNotice(signalled)()
	machines.Await(m.life, m, func(s machines.Status) bool { return s.View[m.Place].Notice })
	m.Update(func(s *machines.State) { s.Phase = machines.Closing })
	m.departure.AwaitLastDuty()
}

// The machines that get a signal together hold both copies of some parts, and their disks go as soon as they have exited.
func TestMachinesWithANoticeLeaveNoPartBehind(t *testing.T) {
	for _, size := range []int{4, 5} {
		t.Run(fmt.Sprint(size, " machines"), func(t *testing.T) {
			inRun(t, size, func(r *run) {
				r.submit()
				r.trains(0, 13)
				r.stop()
				leaving := r.soleHolders(13)
				if size == 5 {
					leaving = r.machines[:4]
				}
				var exits []func() error
				for _, m := range leaving {
					exits = append(exits, meanwhile(func() error {
						m.depart()
						m.kill()
						return os.RemoveAll(m.Folder.Dir)
					}))
				}
				for i, exit := range exits {
					if r.check(exit()); strings.Contains(leaving[i].output(), "keep the folder") {
						r.Error(leaving[i].output())
					}
				}
				r.killAll()
				r.newStore()
				r.startAll()
				r.check(r.machines[0].open(""))
				r.trains(13, 14)
			})
		})
	}
}

func TestDepartureWarnsIfCopiesFail(t *testing.T) {
	inRun(t, 2, func(r *run) {
		m := r.machines[1]
		m.departure = NewDeparture(m.Machine, func(bool) (int, string) { return 1, "no space left on device" })
		m.depart()
		m.says("warning: keep the folder .*: no space left on device")
	})
}

func TestNothingIsCopiedWithoutNeed(t *testing.T) {
	for name, prepare := range map[string]func(m, other *machine){
		"all machines got a signal": func(_, other *machine) { other.Update(func(s *machines.State) { s.Notice = true }) },
		"the folder is shared": func(m, _ *machine) {
			for place := range m.List {
				m.run.check(machines.Folder{Dir: m.Folder.Dir, Place: place}.Write(machines.Note{}))
			}
		},
	} {
		inRun(t, 2, func(r *run) {
			m, began := r.machines[1], time.Now()
			prepare(m, r.machines[0])
			m.departure = NewDeparture(m.Machine, func(departs bool) (int, string) {
				if departs {
					r.Errorf("%s, but the server asks for copies", name)
				}
				return 1, ""
			})
			if m.depart(); time.Since(began) > 0 {
				r.Errorf("%s, but the launcher waits", name)
			}
		})
	}
}
