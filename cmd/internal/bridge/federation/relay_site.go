package federation

import (
	"context"
	"encoding/json"
	"errors"

	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/bridge/sitelink"
	"tributary/job"
	"tributary/worker"
)

// joinRelay passes the messages of a [relay] to the parent, until the study has finished.
func (p *parent) joinRelay(ctx context.Context, q *clientRequest) (r attach.None, err error) {
	if p.Name, err = p.clientName(q); err != nil {
		return r, flowerError(attach.ErrUsage.Wrap(err))
	}
	link, text, err := sitelink.Join(ctx, sitelink.LinkOptions{Conn: p.Control, Job: q.Name, Site: p.Name, Replace: true,
		Patience: p.Patience, OnWait: func(text string) { p.Conn.Waiting(inFlowerTerms.Replace(text)) }})
	if err != nil {
		return r, flowerError(linkError(q.Name, err))
	}
	err = p.answerRelay(ctx, link, text)
	var cause string
	if failed := (*worker.SiteError)(nil); errors.As(err, &failed) {
		cause = failed.Reason
	}
	return r, flowerError(errors.Join(linkError(q.Name, err), link.CloseFor(cause)))
}

func (p *parent) answerRelay(ctx context.Context, link *sitelink.Link, greeting []byte) error {
	var g relayGreeting
	if json.Unmarshal(greeting, &g) != nil || g.Flower == nil {
		return attach.ErrUsage.Errorf("its server runs no Flower app: join it with tributary.run_client")
	}
	p.spec = &job.Spec{} // Calls carry some fields of a job.
	_, number := link.Seat()
	if _, err := p.call(ctx, call{Method: "check", Client: number, Script: g.Flower}, nil); err != nil {
		return err
	}
	link.Accept()
	for {
		next, err := link.Next(ctx)
		switch {
		case err != nil:
			return err
		case len(next.Parts) == 1 && string(next.Parts[0]) == methodFinal:
			_, err := p.call(ctx, call{Method: methodFinal}, nil)
			link.Reply(next)
			return err
		case len(next.Parts) != 2 || !json.Valid(next.Parts[0]):
			return errors.New("its server has sent a malformed message")
		}
		reply, err := p.answerMessage(ctx, next.Parts[0], next.Parts[1])
		if err != nil {
			return err
		}
		link.Reply(next, reply)
	}
}

// answerMessage returns the parent's reply to a message.
func (p *parent) answerMessage(ctx context.Context, head, body []byte) ([]byte, error) {
	attached, err := p.writeAttachment(0, body)
	if err != nil {
		return nil, err
	}
	result, err := p.call(ctx, call{Method: "message", Script: head, Attachment: attached}, nil)
	if err != nil {
		return nil, err
	}
	return p.readAttachment(0, result.AttachmentBytes)
}
