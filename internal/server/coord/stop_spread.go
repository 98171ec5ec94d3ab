package coord

import "time"

// A machine that returns brings a server first, and a worker when its script has loaded. A rank that moves in the middle
// of a step is computed again. So the move onto the server waits for the worker, and the worker gets its ranks at that move.

const (
	// spreadValidFor is how long a request to spread the shards counts. The launcher repeats it every second.
	spreadValidFor = 3 * time.Second
	// spreadPatience is the longest wait for the worker.
	spreadPatience = time.Minute
)

// spreadWait is the time in which a move onto a further server waits for a worker. It ends with the timeline.
type spreadWait struct {
	from, until time.Duration
}

// postponeSpread records a request to spread the shards while a worker is missing, and reports whether it is to wait.
func (st *stopping) postponeSpread(now time.Duration) bool {
	if now >= st.spread.until {
		st.spread.from = now
	}
	st.spread.until = now + spreadValidFor
	return now-st.spread.from < spreadPatience
}

// expectsSpread reports whether the job will stop after its current step to spread its shards, or does so as soon as a
// further worker has joined.
func (st *stopping) expectsSpread(now time.Duration) bool {
	if st.underway() {
		return st.currentKind() == stopToSpread
	}
	return now < st.spread.until
}
