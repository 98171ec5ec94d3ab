package round

import (
	"fmt"
	"time"
)

// TooManyExamples is the failure of a client that has more examples than its job allows. No later round mends it.
const TooManyExamples = "above federated.max_examples"

// KeepsState is the failure of a client that wants to keep a state in a private job. It halts the job.
const KeepsState = "uses client_state()"

// MaxSiteFailures is the number of rounds in a row in which a site may fail, if its job needs all sites. The job then halts.
const MaxSiteFailures = 10

// RetryPatience is how long a site may keep failing in a round that cannot end without it. The job then halts.
const RetryPatience = 10 * time.Minute

// RetryPause returns how long such a site waits after the given number of failures: 1, 2, 4 … seconds, up to a minute.
func RetryPause(failures int) time.Duration {
	return min(time.Second<<min(max(failures, 1)-1, 6), time.Minute)
}

// Fail records that rank has answered without an update, for the given reason. The round no longer waits for the rank,
// which counts neither for the quorum nor among the first to arrive. A simulation may report the failure after the
// arrival. In a private round, which needs no quorum, it is an arrival like any other.
func (g *Quorum) Fail(rank int, reason string, now time.Duration) {
	x := g.places[rank]
	switch {
	case g.private:
		g.Arrive(rank, now)
		return
	case x.state == coming:
		x.took = now - x.at
	case x.state != arrived:
		return
	}
	g.Drop(rank)
	x.state, x.failure = failed, reason
	g.places[rank] = x
	g.asked++
	g.failed++
	g.enough = g.quorumReachedAt()
}

// quorumReachedAt returns the time at which the update arrived that completed the quorum, or −1.
func (g *Quorum) quorumReachedAt() time.Duration {
	for _, x := range g.places {
		if x.state == arrived && x.arrival == g.quorum()-1 {
			return max(g.began, x.at+x.took)
		}
	}
	return -1
}

// Failure returns the reason that [Quorum.Fail] was given for rank in the open round, or "".
func (g *Quorum) Failure(rank int) string {
	if x := &g.places[rank]; x.state == failed {
		return x.failure
	}
	return ""
}

// TooManyFailed reports whether the open round would miss its quorum even if all ranks that have not failed arrived.
func (g *Quorum) TooManyFailed() bool { return g.asked-g.failed < g.quorum() }

// describeFailures returns the reason for halting a job whose round has missed its quorum in every attempt.
func (g *Quorum) describeFailures() string {
	reasons := map[string]int{}
	for rank := range g.places {
		if reason := g.Failure(rank); reason != "" {
			reasons[reason]++
		}
	}
	return fmt.Sprintf("round %d was opened %d times, and too few clients had an update for its quorum of %d "+
		"(%d of %d failed in the last attempt: %s): read the clients' logs",
		g.step+1, MaxTries, g.quorum(), g.failed, g.asked, listReasons(reasons))
}
