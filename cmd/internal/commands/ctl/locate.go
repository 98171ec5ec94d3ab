package ctl

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/local/rundir"
	"tributary/comm"
	"tributary/internal/base/loopback"
	"tributary/internal/core/watch"
)

// defaultBroker is the address that commands use if no flag names a cluster.
var defaultBroker = netip.MustParseAddrPort(strings.TrimPrefix(nats.DefaultURL, "nats://"))

// A query describes what a command looks for.
type query struct {
	// job points to the command's argument, and is nil for a command about a whole cluster. If the argument is a run's
	// folder, [locate] replaces it by the job's name.
	job *string
	// allRuns is true for a command without a job that handles all runs, active or not.
	allRuns bool
	// instead says what works after a run has ended. It is nil if the command can read the folder of such a run.
	instead func(run *localrun.Run) string
}

// A location is where a command finds its job. The zero value stands for the cluster that the flags lead to.
type location struct {
	active *localrun.Run   // the run to which the flags now lead
	ended  *localrun.Run   // the job's run, if it has ended; the command must not connect
	runs   []*localrun.Run // the answer to [query.allRuns]
}

// locate decides for every command which cluster or run it uses. An argument that is a folder names its run. Otherwise,
// flags that name a cluster win, then the user's broker on the default port, then the runs in runs/.
//
// If no run serves the command, it waits for the default broker, which may be starting. locate then prints what would
// work with the runs, and stores that advice in the flags for the error at the end of the wait.
func locate(flags *follow.ClusterFlags, q query) (location, error) {
	if q.job != nil && localrun.IsPath(*q.job) {
		return locateFolder(flags, q)
	}
	if flags.NamesCluster() {
		return location{}, nil
	}
	runs := localrun.All()
	switch {
	case len(runs) == 0 || hasDefaultBroker(flags):
		return location{}, nil
	case q.job != nil:
		return locateJob(flags, q, runs)
	case flags.WaitIsExplicit():
		return awaitBroker(flags, "this command ignores the runs in runs/, because it was told to wait for a broker")
	case q.allRuns:
		return location{runs: runs}, nil
	}
	return locateOnlyActive(flags, runs)
}

// locateFolder never falls back to a cluster, in which a job of the same name would be another job.
func locateFolder(flags *follow.ClusterFlags, q query) (location, error) {
	run, job, err := localrun.At(*q.job)
	if err != nil && rundir.IsStudy(*q.job) {
		err = errStudyHasNoCluster(*q.job)
	}
	if err != nil {
		return location{}, err
	}
	*q.job = job
	if flags.NamesCluster() {
		cli.Waiting(fmt.Sprintf("ignoring %s, because the argument is a run's folder", flags.At()))
		flags.Broker = cli.Broker{Wait: flags.Wait}
	}
	switch {
	case run.Active():
		return useActive(flags, run)
	case q.instead != nil:
		return location{}, errors.New(q.endedAdvice(run))
	}
	return useEnded(run)
}

func locateJob(flags *follow.ClusterFlags, q query, runs []*localrun.Run) (location, error) {
	run := localrun.Find(*q.job)
	switch {
	case run == nil:
		return awaitBroker(flags, unknownJobAdvice(*q.job, runs))
	case run.Active():
		return useActive(flags, run)
	case q.instead != nil:
		return awaitBroker(flags, q.endedAdvice(run))
	}
	return useEnded(run)
}

func locateOnlyActive(flags *follow.ClusterFlags, runs []*localrun.Run) (location, error) {
	active := slices.DeleteFunc(runs, func(r *localrun.Run) bool { return !r.Active() })
	switch len(active) {
	case 0:
		return awaitBroker(flags, "all runs in runs/ have ended, so they have no processes")
	case 1:
		return useActive(flags, active[0])
	}
	var each []string
	for _, run := range active {
		var access cli.Broker
		if err := run.Access(&access); err == nil {
			each = append(each, fmt.Sprintf("%s for %s", access.At(), run.Dir))
		}
	}
	return awaitBroker(flags, "several runs are active, so add the flags of one: "+strings.Join(each, ", or "))
}

func useActive(flags *follow.ClusterFlags, run *localrun.Run) (location, error) {
	cli.Waiting("using the run in " + run.Dir)
	return location{active: run}, run.Access(&flags.Broker)
}

func useEnded(run *localrun.Run) (location, error) {
	state := "has ended"
	if len(run.Absence().Jobs) > 0 {
		state = "waits for absent machines"
	}
	cli.Waiting(fmt.Sprintf("using the run in %s, which %s", run.Dir, state))
	return location{ended: run}, nil
}

func awaitBroker(flags *follow.ClusterFlags, advice string) (location, error) {
	cli.Waiting(advice)
	flags.Advice = advice
	return location{}, nil
}

// hasDefaultBroker reports whether the broker on the default port is this user's: the user has started it, or it demands
// a credential and accepts that of the flags.
func hasDefaultBroker(flags *follow.ClusterFlags) bool {
	if token, starting := loopback.Token(defaultBroker, ""); token != "" || starting != nil {
		return true
	}
	if flags.Token == "" && flags.Creds == "" && flags.NKey == "" {
		return false
	}
	probe := flags.Broker
	probe.NATS, probe.Wait = "nats://"+defaultBroker.String(), 0
	conn, err := probe.Dial(context.Background(), "tributary", nil)
	if err != nil {
		return false
	}
	defer conn.Close() // Nothing was sent.
	return comm.Raw(conn).AuthRequired()
}

func (q query) endedAdvice(run *localrun.Run) string {
	return fmt.Sprintf("the run in %s has ended, and this command needs a cluster; %s", run.Dir, q.instead(run))
}

// startAgain is the usual value of [query.instead].
func startAgain(*localrun.Run) string { return "the run's own command starts it again" }

// unknownJobAdvice explains that no run has the job, or that several have it.
func unknownJobAdvice(job string, runs []*localrun.Run) string {
	var folders []string
	for _, run := range runs {
		if run.Has(job) {
			folders = append(folders, run.Dir)
		}
	}
	if len(folders) > 0 {
		return fmt.Sprintf("%s each have a job %q: give the folder in place of the name", watch.List(folders), job)
	}
	if jobs := localrun.DescribeJobs(runs); jobs != "" {
		return fmt.Sprintf("runs/ has no job %q; there is %s", job, jobs)
	}
	return fmt.Sprintf("runs/ has no job %q", job)
}

// openIfEnded calls [locate] for a command that reads a job's checkpoint or record. It returns the job if its run has
// ended, or nil if the command must connect with the flags.
func openIfEnded(ctx context.Context, flags *follow.ClusterFlags, job *string) (*localrun.SavedJob, error) {
	at, err := locate(flags, query{job: job})
	if at.ended == nil {
		return nil, err
	}
	return at.ended.Open(ctx, *job)
}
