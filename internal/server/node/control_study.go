package node

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"

	"tributary/internal/core/round"
	"tributary/internal/server/coord"
	"tributary/internal/server/ctl"
)

// remove handles a request to remove a registered client. req holds the job's name, the client's name and optionally the
// word "ban", separated by spaces. The reply reports whether the client is removed yet.
func (n *Node) remove(req []byte) (any, error) {
	name, args, _ := strings.Cut(string(req), " ")
	site, option, _ := strings.Cut(args, " ")
	var done atomic.Bool
	_, err := n.request([]byte(name), func(cd *coordDriver) ([]coord.Out, error) {
		outs, removed, err := cd.c.RequestRemove(site, option == "ban", cd.now())
		done.Store(removed)
		return outs, err
	})
	return done.Load(), err
}

// charge handles a statement of the rounds that a private job has spent. req holds the job's name, a space and their
// number. The reply reports whether they are recorded yet.
func (n *Node) charge(req []byte) (any, error) {
	name, number, _ := strings.Cut(string(req), " ")
	rounds, err := strconv.ParseUint(number, 10, 64)
	if err != nil {
		return nil, fmt.Errorf("charge: %w", err)
	}
	var done atomic.Bool
	_, err = n.request([]byte(name), func(cd *coordDriver) ([]coord.Out, error) {
		outs, recorded, err := cd.c.RequestCharge(rounds, cd.now())
		done.Store(recorded)
		return outs, err
	})
	return done.Load(), err
}

// steer handles a poll of a steering process. req is the job's name, a space, and a [ctl.Poll] as JSON.
func (n *Node) steer(req []byte) (any, error) {
	name, text, _ := bytes.Cut(req, []byte(" "))
	var poll ctl.Poll
	if err := json.Unmarshal(text, &poll); err != nil {
		return nil, fmt.Errorf("steer: %w", err)
	}
	var answer atomic.Pointer[ctl.Steering]
	_, err := n.request(name, func(cd *coordDriver) (outs []coord.Out, err error) {
		var q *round.Question
		if poll.Submission != cd.job.rec.Submission {
			err = fmt.Errorf("job %q was deleted and submitted again: start the steering process again", name)
		} else {
			outs, q, err = cd.c.RequestSteer(poll.Reply, cd.now())
		}
		a := &ctl.Steering{Question: q, Reason: cd.c.Ledger().Reason}
		if _, a.State = cd.c.Progress(); err != nil {
			a.Refusal = err.Error()
		}
		answer.Store(a)
		return outs, nil
	})
	return answer.Load(), err
}
