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
	Runs    bool // The sender has started, or hears a launcher that has.
	Ends    bool // See [State.Ends].

	Holders  holders `json:",omitzero"` // set with Runs
	Started  bool    `json:",omitzero"` // The sender has had a plan.
	LooksUp  bool    `json:",omitzero"` // The sender only greets; see [exchange.lookUp].
	Replaces bool    `json:",omitzero"` // The sender is a waiting replacement that has met the run, or hears one.

	Dismisses bool `json:",omitzero"` // See [Process.Dismisses].

	Side     side `json:",omitzero"`
	ToFormer bool `json:",omitzero"` // set with LooksUp; see [exchange.greetFormer]
}

// difference returns an error if the other launcher cannot be in one run with this one. Once a run has started,
// its places count, and the entries of a list are only addresses. That stays so while a replacement waits for further ones,
// because their addresses were unknown when it was started.
func (h hello) difference(other hello) error {
	switch {
	case h.Release != other.Release:
		return fmt.Errorf("%s has version %s, and this machine has %s: install the same on all machines", other.Name, other.Release, h.Release)
	case len(h.List) != len(other.List), !slices.Equal(h.List, other.List) && !h.Runs && !other.Runs && !h.Replaces && !other.Replaces:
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

// disputes holds a launcher's differences with others.
type disputes struct {
	pending []dispute
	said    []string
	printed int   // the number of lines in said that the driver has taken
	refusal error // why this launcher must end
}

type dispute struct {
	err     error
	other   string
	yields  bool
	entries bool // Only the entries of the lists differ.
	due     time.Duration
}

// add records a difference. Two replacements may meet before either has found the running job, so lists with other
// entries count only after a while.
func (d *disputes) add(own, other hello, err error, now time.Duration) {
	if own.Ends || other.Ends { // The next launch may differ from one that ends.
		return
	}
	next := dispute{err: err, other: other.Name, yields: own.yieldsTo(other), due: now}
	own.Runs = true
	if next.entries = own.difference(other) == nil; next.entries {
		next.due += findWithin
	}
	d.pending = append(d.pending, next)
}

// dropLists forgets that entries differ.
func (d *disputes) dropLists() {
	d.pending = slices.DeleteFunc(d.pending, func(x dispute) bool { return x.entries })
}

// settle turns the differences that are due into this launcher's refusal, or into a line about the other's.
func (d *disputes) settle(now time.Duration) {
	for _, x := range d.pending {
		switch line := fmt.Sprintf("%s is refused: %v", x.other, x.err); {
		case x.due > now:
		case x.yields:
			d.refusal = x.err
		case !slices.Contains(d.said, line):
			d.said = append(d.said, line)
		}
	}
	d.pending = slices.DeleteFunc(d.pending, func(x dispute) bool { return x.due <= now })
}

func (d *disputes) takeLines() []string {
	lines := d.said[d.printed:]
	d.printed = len(d.said)
	return lines
}
