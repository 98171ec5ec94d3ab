package coord

import (
	"tributary/watch"
)

// describeFull corrects the status of a job that is stopping because its tables are full, since it will not move.
func (c *Coordinator) describeFull(s *watch.Status) {
	if s.State == watch.Running && c.stop.currentKind() == stopToHalt {
		s.State = watch.Stopping
		s.Moving = ""
		s.Reason = "the embedding tables are full"
	}
}
