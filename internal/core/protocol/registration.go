package protocol

import (
	"math"

	"tributary/fedopt"
)

// Registration holds the settings of a job whose clients register and train on their own data. It is zero in other
// jobs. The shares apply to the clients that are connected, as in Flower.
type Registration struct {
	MinAvailable     int // connected clients that a round needs in order to open
	FractionTrain    float64
	MinTrain         int
	Invite           float64 // clients invited for each update that a round counts
	FractionEvaluate float64
	MinEvaluate      int
	// Needed is the number of updates without which no round commits. It is 0 if rounds skip the clients that fail.
	Needed int
	// AllSites makes the first round wait for all clients, and halts the job if one of them keeps failing.
	AllSites bool
}

// HasRegisteredClients reports whether each client of the job is a process with its own data.
func (t *Terms) HasRegisteredClients() bool { return t.Registration.MinAvailable > 0 }

// Sample returns how many of the connected clients a round invites, and how many of their updates it counts.
func (r *Registration) Sample(connected int) (invited, counted int) {
	counted = fedopt.Sample(connected, r.FractionTrain, r.MinTrain)
	return min(connected, int(math.Ceil(float64(counted)*r.Invite))), counted
}

// Evaluators returns how many of the connected clients evaluate the model after a round.
func (r *Registration) Evaluators(connected int) int {
	if r.FractionEvaluate == 0 {
		return 0
	}
	return fedopt.Sample(connected, r.FractionEvaluate, r.MinEvaluate)
}
