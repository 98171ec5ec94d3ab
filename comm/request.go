package comm

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/nats-io/nats.go"
)

// joins is the NATS header with which a requester declares that it accepts a reply in parts. Its value is ignored.
const joins = "Tributary-Joins"

// maxAnswerBytes is the maximum size of a reply in parts. A status with 100,000 workers has 10 MB.
const maxAnswerBytes = 64 << 20

// Request sends a NATS request and returns the reply, reassembling it if [Answer] sent it in parts. If the subject has
// no subscriber, it returns nats.ErrNoResponders at once.
func Request(ctx context.Context, nc *nats.Conn, subject string, data []byte) (*nats.Msg, error) {
	return RequestWithHeader(ctx, nc, subject, nil, data)
}

// RequestWithHeader is like [Request], and also sends the given header fields.
func RequestWithHeader(ctx context.Context, nc *nats.Conn, subject string, header nats.Header, data []byte) (*nats.Msg, error) {
	return NewRequester(nc).Request(ctx, subject, header, data)
}

// Requester sends NATS requests in the order of its calls, so that none overtakes a request in parts. It is safe for
// concurrent use.
type Requester struct {
	nc      *nats.Conn
	sending chan struct{} // holds an element while a request is being sent
}

// NewRequester returns a Requester for nc.
func NewRequester(nc *nats.Conn) *Requester { return &Requester{nc, make(chan struct{}, 1)} }

// Request is like [RequestWithHeader]. A request above the broker's limit travels in parts, for a [RequestJoiner].
func (r *Requester) Request(ctx context.Context, subject string, header nats.Header, data []byte) (*nats.Msg, error) {
	m := nats.NewMsg(subject)
	m.Reply = r.nc.NewInbox()
	maps.Copy(m.Header, header)
	m.Header.Set(joins, "1")
	sub, err := r.send(ctx, m, data)
	if sub != nil {
		defer sub.Unsubscribe() // fails only when the connection has ended
	}
	if err != nil {
		return nil, err
	}
	return awaitAnswer(ctx, sub)
}

// send subscribes to the answer of m, and publishes m with the given data.
func (r *Requester) send(ctx context.Context, m *nats.Msg, data []byte) (*nats.Subscription, error) {
	select {
	case r.sending <- struct{}{}:
		defer func() { <-r.sending }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	sub, err := r.nc.SubscribeSync(m.Reply)
	if err != nil {
		return nil, err
	}
	overhead := m.Size()
	publish := func(data []byte) error {
		m.Data = data
		return r.nc.PublishMsg(m)
	}
	if err = publish(data); errors.Is(err, nats.ErrMaxPayload) {
		err = new(splitter).send(data, int(r.nc.MaxPayload())-overhead, publish)
	}
	return sub, err
}

// RequestJoiner reassembles the requests in parts that arrive on one subscription. The zero value is ready for use.
type RequestJoiner struct{ parts joiner }

// Add takes the data of a message, and reports whether it completes a request. Like a request with a missing part, one
// with a malformed part never becomes complete.
func (j *RequestJoiner) Add(data []byte) (request []byte, complete bool) {
	if !isPart(data) {
		return data, true
	}
	j.parts.longest, j.parts.room = MaxMessageBytes, 2*MaxMessageBytes
	parts, _ := j.parts.add(data, time.Now())
	return appendAll(nil, parts), parts != nil
}

func awaitAnswer(ctx context.Context, sub *nats.Subscription) (*nats.Msg, error) {
	j := joiner{longest: maxAnswerBytes, room: 2 * maxAnswerBytes}
	for {
		got, err := sub.NextMsgWithContext(ctx)
		if err != nil {
			return nil, err
		}
		if !isPart(got.Data) {
			if len(got.Data) == 0 && got.Header.Get("Status") == "503" {
				return nil, nats.ErrNoResponders
			}
			return got, nil
		}
		parts, err := j.add(got.Data, time.Now())
		if err != nil {
			return nil, err
		}
		if parts != nil {
			got.Data = appendAll(nil, parts)
			return got, nil
		}
	}
}

// Answer sends the reply data through respond, in parts if it exceeds the message limit of nc's broker. header looks up
// the request's headers. If the requester cannot reassemble parts, Answer returns an error that the caller should send
// instead.
func Answer(nc *nats.Conn, header func(key string) string, data []byte, respond func([]byte) error) error {
	most := int(nc.MaxPayload())
	if len(data) <= most {
		return respond(data)
	}
	if header(joins) == "" {
		return fmt.Errorf("the answer has %d bytes, and the broker takes %d in one message (max_payload): ask with a tributary command", len(data), most)
	}
	return new(splitter).send(data, most, respond)
}
