// Package recovery decides from which checkpoint the jobs of `tributary run` continue, and keeps checkpoints from being
// lost.
//
// Each part owns its state:
//
//   - [Restorer] restores the jobs of a run whose store or checkpoint files were lost.
//   - [SoleStore] does so for a run without a list.
//   - [BackupFile] reads the backup that --from names.
//   - [LocalBackups] keeps a backup of each job on up to eight machines.
//   - [Departure] lets a machine that got a signal leave only when the others have its files.
//   - [Keeper] fetches checkpoints for a machine that waits, and serves them when no server runs.
//   - [Requests] takes jobs back to earlier checkpoints.
//   - [Quarantine] resumes a job without the only machine whose gradient was not finite.
//   - [Monitor] gives the launchers the facts from which they decide to give up a launch.
//   - [Absences] says which machines are absent, and what a job that stands needs.
//
// The parts get the store and the servers as a [Cluster], and the folder and the other launchers as a [Machine]. They
// share the clock of package time with the servers, so tests run all of them in the virtual time of testing/synctest.
package recovery

import (
	"errors"
	"time"

	"tributary/cmd/internal/launcher/machines"
)

// ErrOtherDuty interrupts the launcher that opens the jobs, because the run stops or returns to the handshake.
var ErrOtherDuty = errors.New("the launcher has another duty")

// retryEvery is how often a part checks a condition of which nothing notifies it.
const retryEvery = 50 * time.Millisecond

// Peers connects a launcher to the others; see [machines.Peers].
type Peers interface {
	machines.Watcher
	Tell(machines.Event)
}

// Machine is one machine of a list.
type Machine struct {
	machines.Machine
	Folder machines.Folder
	Peers  Peers
	Say    func(format string, args ...any) // prints a line on its console
}

func (m Machine) status() machines.Status {
	s, _ := m.Peers.Watch()
	return s
}

func (m Machine) view() machines.View { return m.status().View }

func (m Machine) state() machines.State { return m.view()[m.Place] }

// servers returns the names of the listed servers that are up.
func (m Machine) servers() (names []string) {
	for _, place := range m.view().Where(machines.State.Stays) {
		names = append(names, machines.ServerName(place))
	}
	return names
}

// shareLack tells the other launchers whether a job waits for checkpoint files that no server offers, and what a
// restore would cost.
func (m Machine) shareLack(lacks bool, setback machines.Setback) {
	if own := m.state(); own.LacksParts != lacks || own.Setback != setback {
		m.Peers.Tell(machines.ProgressChanged(func(p *machines.Progress) { p.LacksParts, p.Setback = lacks, setback }))
	}
}

func isAway(s machines.State) bool { return !s.Stays() }

func lacksParts(s machines.State) bool { return s.LacksParts }
