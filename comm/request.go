package comm

import (
	"context"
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
	m := nats.NewMsg(subject)
	m.Reply, m.Data = nc.NewInbox(), data
	maps.Copy(m.Header, header)
	m.Header.Set(joins, "1")
	sub, err := nc.SubscribeSync(m.Reply)
	if err != nil {
		return nil, err
	}
	defer sub.Unsubscribe() // fails only when the connection has ended
	if err := nc.PublishMsg(m); err != nil {
		return nil, err
	}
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
		return fmt.Errorf("the answer has %d bytes, and the broker takes %d in one message (max_payload): ask with a newer version", len(data), most)
	}
	return new(splitter).send(data, most, respond)
}
