package launch

import (
	"fmt"
	"strconv"

	"tributary/cmd/internal/attach"
	"tributary/ledger"
)

// parseMachines reads --machines.
func (c *Cmd) parseMachines() error {
	if c.Machines == "" {
		return nil
	}
	count, err := strconv.Atoi(c.Machines)
	if err != nil || count < 1 || count > ledger.MaxRanks {
		return fmt.Errorf("--machines %s: want 1 to %d machines", c.Machines, ledger.MaxRanks)
	}
	c.trainers = count
	return nil
}

// machines describes this launch to the workers. It returns the zero value without --machines.
func (c *Cmd) machines() attach.Machines {
	if c.trainers == 0 {
		return attach.Machines{}
	}
	return attach.Machines{Count: c.trainers, Processes: c.Nproc, Bundle: c.localRanks(), Ranks: c.Ranks}
}

// bundleVariable returns the value of TRIBUTARY_BUNDLE. With --machines, the worker that creates a job chooses.
func (c *Cmd) bundleVariable() string {
	if c.Bundle == 0 || c.Machines != "" {
		return ""
	}
	return strconv.Itoa(c.Bundle)
}

// sayRanks says how many batches a step has, unless that is simply the number of processes.
func (l *launcher) sayRanks() {
	const unless = "unless the script or an existing job sets ranks"
	switch c := l.cmd; {
	case c.trainers > 1:
		l.out.say("a step has %d batches on %d machines, %s", c.Ranks, c.trainers, unless)
	case c.Bundle > 1 && c.trainers == 0:
		l.out.say("a step has %d batches: %[1]d ranks in bundles of %d, %s", c.Ranks, c.Bundle, unless)
	}
}
