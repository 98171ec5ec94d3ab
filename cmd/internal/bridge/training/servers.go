package training

import (
	"context"
	"errors"
	"fmt"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/job"
)

// leasePatience is how long a new job waits for the servers of a list. On busy machines their leases can lapse briefly.
const leasePatience = 15 * time.Second

// awaitServers waits until the servers of the list are alive, since a new job uses only the servers that it finds. It
// does not wait for those of [Place.Absent], and warns if others stay away. Other errors are left to the submission.
func (m Machines) awaitServers(ctx context.Context, auth authority.Authority, spec *job.Spec, warn func(string)) {
	if m.Servers < 2 || spec.Servers > 0 {
		return
	}
	deadline := time.Now().Add(leasePatience)
	for pause := 200 * time.Millisecond; ctx.Err() == nil; pause = min(2*pause, time.Second) {
		if _, err := admin.EligibleServers(ctx, auth, spec, m.Servers-m.Absent, 0); !errors.Is(err, admin.ErrTooFewNodes) {
			return
		}
		if _, err := admin.Job(ctx, auth, spec.Name); err == nil { // Another script has found them all.
			return
		}
		if time.Now().After(deadline) {
			warn(fmt.Sprintf("job %q starts with fewer than the list's %d servers, so its steps may be slower", spec.Name, m.Servers))
			return
		}
		admin.Sleep(ctx, pause)
	}
}

// storePatience is how long the scripts of a list of machines wait for a slow store. They all use it at once, and a
// restart of all of them would only add to its load.
const storePatience = 10 * time.Minute

// awaitStore calls try, and repeats it with growing pauses while the store does not answer. It gives up after
// s.Patience, or after storePatience under a list of machines.
func (s *submitter) awaitStore(ctx context.Context, try func() error) error {
	patience := s.Patience
	if s.Machines.Servers > 0 {
		patience = max(patience, storePatience)
	}
	deadline := time.Now().Add(patience)
	err := try()
	for pause := 250 * time.Millisecond; time.Now().Before(deadline); pause = min(2*pause, 8*time.Second) {
		if !errors.Is(err, authority.ErrUnavailable) || errors.Is(err, authority.ErrFull) || !admin.Sleep(ctx, pause) {
			break
		}
		s.Conn.Waiting(fmt.Sprintf("waiting for the brokers' store: %v", err))
		err = try()
	}
	return err
}
