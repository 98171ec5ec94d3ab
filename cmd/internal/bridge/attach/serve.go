package attach

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
)

// Service is what a [Conn] offers to its parent.
type Service struct {
	Operations Operations
	// Failed is called before a request is refused, unless the operation has begun its calls. request points to the
	// operation's request type, or is nil if the line was not understood.
	Failed func(request any, err error)
	// Explain returns the advice that is appended to the text of err, and a struct with further fields of the refusal.
	Explain func(err error) (advice string, details any)
}

// ErrHandedOver is the error of a handler that has passed the connection to another process, which gives the reply.
var ErrHandedOver = errors.New("another process serves this parent")

// Serve answers the requests in first, and then the requests from the socket. It returns nil when the parent closes the
// socket, and [ErrHandedOver] when a handler does.
func (c *Conn) Serve(ctx context.Context, first []byte, s Service) error {
	ctx, c.dismiss = context.WithCancelCause(ctx)
	defer c.dismiss(nil)
	c.in = bufio.NewScanner(io.MultiReader(bytes.NewReader(first), c.socket))
	c.in.Buffer(nil, maxLine)
	for c.in.Scan() {
		q, err := s.Operations.admit(c.in.Bytes())
		err = cmp.Or(err, context.Cause(ctx))
		if err == nil && q.calls {
			c.serveCalls(ctx, &s, q)
			break
		}
		var reply any
		if err == nil {
			reply, err = q.handle(ctx, nil, q.fields)
		}
		if errors.Is(err, ErrHandedOver) {
			return err
		}
		if q.noReply {
			continue
		}
		if err != nil {
			s.Failed(q.fields, err)
			err = cmp.Or(context.Cause(ctx), err)
		}
		if c.answer(&s, reply, err) != nil {
			return nil
		}
	}
	if errors.Is(c.in.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("the parent sent a line of more than %d bytes", maxLine)
	}
	return nil
}

// serveCalls answers a request of [WithCalls]. It refuses all later requests, and returns when the parent closes the socket.
func (c *Conn) serveCalls(ctx context.Context, s *Service, q request) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lines := make(chan string, 1)
	go func() {
		defer close(lines)
		defer cancel()
		for c.in.Scan() {
			lines <- c.in.Text()
		}
	}()
	reply, err := q.handle(ctx, lines, q.fields)
	_ = c.answer(s, reply, err) // The parent may be gone.
	for range lines {
		_ = c.answer(s, nil, ErrUsage.Errorf("no request may follow %q", q.name))
	}
}

// answer sends the reply to a request, or the refusal if err is not nil.
func (c *Conn) answer(s *Service, reply any, err error) error {
	if err == nil {
		return c.Send(reply)
	}
	advice, details := s.Explain(err)
	return c.reply(header{Error: err.Error() + advice, Kind: KindOf(err)}, details)
}

// Line returns the request that is being handled, as it came. Handlers of [WithCalls] must not call it.
func (c *Conn) Line() []byte { return c.in.Bytes() }

// Dismiss ends the parent's present request, and refuses it and all later ones with err.
func (c *Conn) Dismiss(err error) { c.dismiss(err) }
