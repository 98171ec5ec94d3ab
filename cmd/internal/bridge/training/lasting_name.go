package training

import (
	"fmt"

	"github.com/gofrs/flock"

	"tributary/cmd/internal/bridge/attach"
	"tributary/job"
)

// lastingName returns the launcher's name if the job waits for lost workers, and otherwise "". In other jobs a restarted
// process takes a new name, because it could join under the old one only after its predecessor has counted as lost.
func (s *Session) lastingName() string {
	if s.record.Spec.OnLoss != job.Wait {
		return ""
	}
	return s.Journal.Folder().Name()
}

// keepName changes q.Worker to a name that lasts through restarts, if the job needs one and the user has chosen none.
//
// One process of a launcher may have several workers in a job, in threads or under an inner launcher. Each locks a
// number, so they get the same set of names after every start.
func (s *Session) keepName(q *OpenRequest) {
	launcher := s.lastingName()
	isChosen := !q.AnyName || s.WorkerFile != nil && s.WorkerFile.Name != ""
	if launcher == "" || isChosen || s.hostedScript != nil {
		return
	}
	for n := 1; ; n++ {
		lock := flock.New(fmt.Sprintf("%s.%s.%d", s.Journal, s.record.Name, n))
		if free, err := lock.TryLock(); !free && err == nil { // On a file system without locks, the number is 1.
			continue
		}
		s.nameLock = lock
		q.Worker = attach.ProcessName(launcher, s.Sharing.Process)
		if n > 1 {
			q.Worker += fmt.Sprint("-", n)
		}
		return
	}
}
