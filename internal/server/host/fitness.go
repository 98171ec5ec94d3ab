package host

import (
	"cmp"
	"time"

	"tributary/internal/server/roster"
)

// A server is unfit if it sends heartbeats but cannot work, because its disk fails or hangs, or its link hangs. A slow
// server is fit.
const (
	diskHangsAfter = 30 * time.Second
	// linkHangsAfter is shorter than the time after which the coordinator blames the backups of this server's shards.
	linkHangsAfter = 5 * time.Second
)

// Trial describes a server's repeated attempts to write to its disk, or to send itself a large message.
type Trial struct {
	Stuck  time.Duration // for how long nothing has moved
	Passed uint64        // the number of attempts that have succeeded
}

// Fitness decides from the trials whether a server is unfit. The zero value is fit.
type Fitness struct {
	disk, link hang
	diskError  error
}

// hang remembers that a trial was stuck, until a later attempt passes.
type hang struct {
	why    string
	passed uint64
}

func (h *hang) observe(t Trial, limit time.Duration, why string) {
	if t.Stuck >= limit {
		*h = hang{why, t.Passed}
	} else if t.Passed > h.passed {
		h.why = ""
	}
}

// SetDiskError sets the error of the latest attempt to write, or nil. It becomes the reason if the trial stays stuck.
func (f *Fitness) SetDiskError(err error) { f.diskError = err }

// Observe takes the current state of both trials. It returns why the server is unfit, or "" if it is fit.
func (f *Fitness) Observe(disk, link Trial) string {
	why := "writes to its disk do not return"
	if f.diskError != nil {
		why = "writes to its disk fail: " + f.diskError.Error()
	}
	f.disk.observe(disk, diskHangsAfter, why)
	f.link.observe(link, linkHangsAfter, "large messages do not pass its link to the broker")
	return cmp.Or(f.disk.why, f.link.why)
}

// SetUnfit sets the reason why the server is unfit, or "" if it is fit. An unfit server says so in its heartbeats, takes
// no copies of checkpoints, and lets another server coordinate.
func (h *Host) SetUnfit(why string) {
	h.unfit = why
	h.flags &^= roster.Unfit
	if why != "" {
		h.flags |= roster.Unfit
	}
}

// SetLowDisk sets whether the heartbeats say [roster.LowDisk].
func (h *Host) SetLowDisk(low bool) {
	h.flags &^= roster.LowDisk
	if low {
		h.flags |= roster.LowDisk
	}
}
