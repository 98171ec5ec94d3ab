package machines

import (
	"errors"
	"time"
)

var errPartsAbsent = errors.New("the machines with parts of the latest checkpoint stay away")

// leastWait is the shortest time for which a job waits for absent machines, which may only be restarting.
const leastWait = 20 * time.Second

// Setback is the work that a job gives up if it is restored without the absent machines.
type Setback struct {
	Job      string
	From, To uint64        // the steps of its latest checkpoint, and of the latest one that the present machines have
	Took     time.Duration // how long the steps between them took
	Due      bool          `json:",omitzero"` // The job has stood for [Setback.Wait].
}

// Wait returns how long the job waits before it accepts the setback. Whenever the machines return, it then loses at most
// about twice the time that the best choice would have cost.
func (s Setback) Wait() time.Duration { return max(leastWait, s.Took) }

// Setback returns the setback that a launcher has announced, or the zero value.
func (v View) Setback() Setback {
	return v[max(0, v.First(func(s State) bool { return s.Setback.Job != "" }))].Setback
}

// Waited returns how long the previous launch has waited for absent machines.
func (v View) Waited() (longest time.Duration) {
	for _, s := range v {
		longest = max(longest, s.Waited)
	}
	return longest
}

// Recovers reports whether all launchers that have a plan may restore the jobs by themselves.
func (v View) Recovers() bool { return v.allStarted(func(s State) bool { return s.Recovers }) }

// MayRestoreWithoutAbsent reports whether machines are absent, and the others may continue from what they have: they
// have the store's majority and a machine that trains, and none of them is arriving or ending.
func (v View) MayRestoreWithoutAbsent() bool {
	unsettled := v.Any(func(s State) bool { return s.isPresent() && (!s.Stays() || s.Ends()) })
	trains := v.Any(func(s State) bool { return s.Processes > 0 })
	return v.In(Absent) != nil && v.HasMajority() && v.Recovers() && trains && !unsettled
}

// waited returns [State.Waited] for the launcher's next launch.
func (s State) waited() time.Duration {
	if !s.Setback.Due {
		return 0
	}
	return s.Setback.Wait()
}
