package client

import (
	"context"
	"errors"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/core/peers"
)

// RunRounds implements [tributary/client.Worker.RunRounds].
func (w *Worker) RunRounds(ctx context.Context, work *Work, step *peers.Step) error {
	for !step.Done() {
		round, sent := step.Round(), step.Messages()
		if err := step.Err(); err != nil {
			return err
		}
		if err := w.call(ctx, func() { w.send(w.ses.SendRound(work, round, sent, w.now())) }); err != nil {
			return err
		}
		step.Compute()
		if err := step.Err(); err != nil {
			return err
		}
		var received map[int][]float32
		var err error
		werr := w.wait(ctx, func() bool {
			received, err = w.ses.ReceiveRound(work, round, w.now())
			if received != nil {
				w.timer.finishedRound(round, w.now())
			}
			return received != nil || err != nil
		})
		if err = errors.Join(werr, err); err != nil {
			return err
		}
		step.Mix(received)
		if w.Plan().Network.Large {
			if err := w.call(ctx, func() { w.send(w.ses.FinishRound(w.now())) }); err != nil {
				return err
			}
		}
	}
	return nil
}

// subscribeToPeers subscribes to the messages of other workers if the job is decentralized. Workers of other jobs may
// lack the broker's permission for that subject.
func (w *Worker) subscribeToPeers() error {
	if w.ses.plan.Network == nil {
		return nil
	}
	sub, err := w.opts.Conn.Subscribe(comm.PeerSubject(w.opts.Job, w.opts.Worker, "*"), func(subject string, m *wire.Message) {
		if comm.Allowed(subject, &m.Header) != nil {
			// The exchange drops and counts a message that names no sender.
			m.Header = wire.Header{Kind: wire.Peer, Job: w.opts.Job}
		}
		w.receive(subject, m)
	})
	if err == nil {
		w.subs = append(w.subs, sub)
	}
	return err
}
