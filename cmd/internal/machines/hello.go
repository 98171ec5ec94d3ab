package machines

import (
	"fmt"
	"slices"
	"time"
)

// hello is the first message in each direction between two launchers. Its fields must keep their names and types, so
// that different releases can name their difference.
type hello struct {
	Release string
	List    List
	Name    string // the sender's entry in its list
	Job     string
	Age     time.Duration
	Runs    bool // The sender has left the phase Meeting.
	Ends    bool // See [State.Ends].
}

// difference returns an error if the other launcher cannot be in one run with this one.
func (h hello) difference(other hello) error {
	switch {
	case h.Release != other.Release:
		return fmt.Errorf("%s has version %s, and this machine has %s: install the same on all machines", other.Name, other.Release, h.Release)
	case !slices.Equal(h.List, other.List):
		place := 0
		for h.entry(place) == other.entry(place) && place < len(h.List) {
			place++
		}
		return fmt.Errorf("the lists differ: entry %d is %s here and %s on %s; give all machines the same list in the same order",
			place+1, h.entry(place), other.entry(place), other.Name)
	case h.Job != other.Job:
		return fmt.Errorf("%s runs the job %q, and this machine %q: give all machines the same command", other.Name, other.Job, h.Job)
	}
	return nil
}

func (h hello) entry(place int) string {
	if place >= len(h.List) {
		return "missing"
	}
	return h.List[place]
}

// yieldsTo reports whether this launcher ends because of a difference. The later one does, and never one that runs.
func (h hello) yieldsTo(other hello) bool { return !h.Runs && (other.Runs || h.Age <= other.Age) }
