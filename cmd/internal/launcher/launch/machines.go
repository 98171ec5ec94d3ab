package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/training"
	"tributary/cmd/internal/launcher/machines"
	"tributary/internal/core/ledger"
)

// parseMachines reads --machines.
func (c *Cmd) parseMachines() error {
	if c.Machines == "" {
		return nil
	}
	count, err := strconv.Atoi(c.Machines)
	if err != nil {
		return c.parseList()
	}
	if count < 1 || count > ledger.MaxRanks {
		return fmt.Errorf("--machines %s: want 1 to %d machines", c.Machines, ledger.MaxRanks)
	}
	c.trainers = count
	return nil
}

// parseList reads a list of machines, and refuses the flags that do not work with one.
func (c *Cmd) parseList() (err error) {
	if c.list, err = machines.ParseList(c.Machines); err != nil {
		return fmt.Errorf("--machines: %w", err)
	}
	switch least := min(machines.LeastMachines(len(c.list)), len(c.list)); {
	case c.MinMachines != 0 && (c.MinMachines < least || c.MinMachines > len(c.list)):
		return fmt.Errorf("--min-machines %d: want %d to %d for this list, because a start needs two machines and a majority of the brokers",
			c.MinMachines, least, len(c.list))
	case c.joins():
		return errors.New("a list of machines starts a cluster, and --nats, --join or --creds (or their TRIBUTARY_ variables) " +
			"name one that exists: leave them out, or give --machines only the number")
	case c.Token != "":
		return errors.New("a list of machines uses TLS keys: leave out --token (and TRIBUTARY_TOKEN)")
	case len(c.Drill) > 0:
		return errors.New("--drill has to restart all processes of the job: run it on one machine, without --machines")
	case c.Port < 0 || c.Port > math.MaxUint16-machines.LauncherPort:
		return fmt.Errorf("--port %d: want the first of four ports between 1 and 65535", c.Port)
	}
	return nil
}

// sayCostOfHost says once, when a second other machine has joined a run of --host, what its only server costs.
func (l *launcher) sayCostOfHost(ctx context.Context) error {
	for admin.Sleep(ctx, time.Second) {
		if l.cluster.broker.ClientsNamed(guestName+" control") > 1 {
			l.out.say("this machine's link carries the gradients of all machines, and the job stalls if this machine fails; " +
				"--machines with a list of them gives each a server")
			break
		}
	}
	return nil
}

// machines describes this launch to the workers. It returns the zero value without --machines.
func (c *Cmd) machines() training.Machines {
	if c.trainers == 0 {
		return training.Machines{}
	}
	return training.Machines{Count: c.trainers, Processes: c.Nproc, Bundle: cmp.Or(c.machineRanks, c.localRanks()), Ranks: c.Ranks,
		Batches: c.Bundle, Place: c.place}
}

// bundleVariable returns the value of TRIBUTARY_BUNDLE. With --machines, the worker that creates a job chooses.
func (c *Cmd) bundleVariable() string {
	if c.Bundle == 0 || c.Machines != "" {
		return ""
	}
	return strconv.Itoa(c.Bundle)
}

// replicasVariable returns the value of TRIBUTARY_REPLICAS.
func (c *Cmd) replicasVariable() string {
	if c.Replicas == 0 {
		return ""
	}
	return strconv.Itoa(c.Replicas)
}

// sayRanks says how many batches a step has, unless that is simply the number of processes.
func (l *launcher) sayRanks() {
	const unless = "unless the script or an existing job sets ranks"
	switch c := l.cmd; {
	case c.trainers > 1 && c.list == nil && c.Host == "" && !c.joins():
		l.out.say("warning: the job waits for %d machines, but only this one can reach it; --machines wants their names", c.trainers)
	case c.trainers > 1:
		l.out.say("a step has %d batches on %d machines, %s", c.Ranks, c.trainers, unless)
	case c.Bundle > 1 && c.trainers == 0:
		l.out.say("a step has %d batches: %[1]d ranks in bundles of %d, %s", c.Ranks, c.Bundle, unless)
	}
}
