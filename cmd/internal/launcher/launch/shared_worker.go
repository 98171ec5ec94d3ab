package launch

import (
	"fmt"
	"slices"

	"tributary/cmd/internal/bridge/training"
)

// shareWorkers lets the scripts of --machines share one worker for each job. It returns their environment, and a
// function to call when they have ended.
func (l *launcher) shareWorkers(env []string) (_ []string, stop func(), err error) {
	machines := l.cmd.machines()
	if machines.Processes < 2 {
		return env, func() {}, nil
	}
	host, err := l.system.startHost(machines)
	if err != nil {
		return nil, nil, fmt.Errorf("the socket for this machine's worker: %w; set TMPDIR to a writable folder on a local disk", err)
	}
	stop = func() {
		if err := host.Close(); err != nil {
			l.log.Warn("closing the machine's worker", "err", err)
		}
	}
	return slices.Clip(append(env, training.HostVariable+"="+host.Address())), stop, nil
}
