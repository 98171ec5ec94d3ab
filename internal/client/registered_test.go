package client_test

import (
	"slices"
	"testing"

	"tributary/internal/client"
	"tributary/measure"
)

func TestRegisteredClientsTrainAndEvaluate(t *testing.T) {
	const fields = "data: {name: local}, federated: {clients: 2, rounds: 1, fraction_evaluate: 1}"
	serveJob(t, fields, nil, func(j servedJob) {
		a, b := j.join("a"), j.join("b")
		j.wantText(a.Waiting(), "to register this client")
		_, err := a.Register(j.ctx, 2)
		j.wantText(err, "ask for a number from 0 to 1")
		if number, err := a.Register(j.ctx, 1); number != 1 || err != nil {
			j.Fatalf("a asks for the number 1 and gets %d: %v", number, err)
		}
		j.wantText(a.Waiting(), "needs all 2 sites")
		if number, err := b.Register(j.ctx, client.AnyNumber); number != 0 || err != nil {
			j.Fatalf("b gets %d, want the free number 0: %v", number, err)
		}
		clients := []*client.Worker{b, a}
		for number, w := range clients {
			work := j.pull(w)
			if work.Evaluate || !slices.Equal(work.Clients, []int{number}) {
				j.Fatalf("client %d gets %+v", number, work)
			}
			j.push(w, work, float32(1+2*number))
		}
		for _, w := range clients {
			work := j.pull(w)
			if !work.Evaluate || work.Update != 1 {
				j.Fatalf("got %+v, want the evaluation of round 1", work)
			}
			j.wantAll("the evaluated model", work.Params, 2)
			j.check(w.Answer(j.ctx, measure.Answer{Examples: 1, Loss: 1}))
		}
		_, err = a.Pull(j.ctx)
		j.wantError(err, client.ErrDone)
	})
}
