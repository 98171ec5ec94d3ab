package launch

import (
	"os"
	"path/filepath"
	"time"

	"tributary/cmd/internal/export"
	"tributary/cmd/internal/machines"
	"tributary/watch"
)

// The launchers decide together when to give up a launch that cannot continue. This file gives them the facts about the
// jobs that they need for that.

// noteAdvance tells the other launchers when a job has made its first step in this launch. was may be nil.
func (m *listed) noteAdvance(was, is *watch.Status) {
	advanced := is.Step > is.Checkpoint || was != nil && was.State == watch.Running && is.Step > was.Step
	if advanced && is.State == watch.Running && !waitsForParts(is) && !m.peers.State().Advanced {
		m.peers.Update(func(s *machines.State) { s.Advanced = true })
	}
}

// notePrivateJobs keeps the launchers from giving up a store by themselves once a job is private. The lost brokers may
// only be cut off, and two stores would spend the budget twice. read has the times of the records that were read before.
func (m *listed) notePrivateJobs(read map[string]time.Time) {
	if !m.peers.State().Recovers {
		return
	}
	for _, name := range m.folder.Jobs() {
		info, err := os.Stat(filepath.Join(m.folder.Job(name), export.LabelFile))
		if err != nil || info.ModTime().Equal(read[name]) {
			continue
		}
		rec, err := export.JobIn(m.folder.Job(name))
		if err != nil {
			continue // The server reports that.
		}
		read[name] = info.ModTime()
		if rec.Spec.IsPrivate() {
			m.peers.Update(func(s *machines.State) { s.Recovers = false })
		}
	}
}
