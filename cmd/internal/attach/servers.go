package attach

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

// awaitServers waits until all servers of the list are alive, since a new job uses only the servers that it finds. It
// warns if some stay away. Other errors are left to the submission.
func (m Machines) awaitServers(ctx context.Context, auth authority.Authority, spec *job.Spec, warn func(string)) {
	if m.Servers < 2 || spec.Servers > 0 {
		return
	}
	deadline := time.Now().Add(leasePatience)
	for ctx.Err() == nil {
		if _, err := admin.EligibleServers(ctx, auth, spec, m.Servers, 0); !errors.Is(err, admin.ErrTooFewNodes) {
			return
		}
		if time.Now().After(deadline) {
			warn(fmt.Sprintf("job %q starts with fewer than the list's %d servers, so its steps may be slower", spec.Name, m.Servers))
			return
		}
		admin.Sleep(ctx, 200*time.Millisecond)
	}
}
