package attach

import (
	"context"
	"encoding/json"
	"regexp"
)

// Operations has a row for each request of docs/internals/protocol.md, "An attached process", by the request's field op.
type Operations map[string]Operation

// Operation describes one kind of request. [Ask], [Do], [Notify] and [WithCalls] make one from a handler, whose types say
// which fields the request and the reply have.
type Operation struct {
	guards     []Guard
	newRequest func() any
	handle     func(ctx context.Context, answers <-chan string, request any) (any, error)
	calls      bool // see [WithCalls]
	noReply    bool // see [Notify]
}

// Guard returns an error if this process lacks something that the named operation needs.
type Guard func(op string) error

// None is a request or a reply without fields.
type None struct{}

func newOperation[Q, R any](handle func(context.Context, <-chan string, *Q) (R, error), guards []Guard) Operation {
	return Operation{
		guards:     guards,
		newRequest: func() any { return new(Q) },
		handle: func(ctx context.Context, answers <-chan string, q any) (any, error) {
			return handle(ctx, answers, q.(*Q))
		},
	}
}

// Ask returns an operation whose handler returns the reply. If the handler returns an error, its reply is ignored.
func Ask[Q, R any](handle func(context.Context, *Q) (R, error), guards ...Guard) Operation {
	return newOperation(func(ctx context.Context, _ <-chan string, q *Q) (R, error) { return handle(ctx, q) }, guards)
}

// Do returns an operation whose reply is empty unless the handler fails.
func Do[Q any](handle func(context.Context, *Q) error, guards ...Guard) Operation {
	return Ask(func(ctx context.Context, q *Q) (None, error) { return None{}, handle(ctx, q) }, guards...)
}

// Notify returns an operation for which the parent expects no reply, even if the request is refused.
func Notify[Q any](handle func(context.Context, *Q) error, guards ...Guard) Operation {
	op := Do(handle, guards...)
	op.noReply = true
	return op
}

// WithCalls returns an operation that calls the user's code in the parent. The handler sends calls with [Conn.Send], and
// reads the parent's lines from answers. When the parent closes the socket, answers is closed and the context ends. No
// request may follow the operation.
func WithCalls[Q, R any](handle func(ctx context.Context, answers <-chan string, q *Q) (R, error), guards ...Guard) Operation {
	op := newOperation(handle, guards)
	op.calls = true
	return op
}

// Check returns the first error of the named operation's guards.
func (ops Operations) Check(name string) error {
	for _, guard := range ops[name].guards {
		if err := guard(name); err != nil {
			return err
		}
	}
	return nil
}

// request is a decoded line.
type request struct {
	Operation
	name   string
	fields any
}

// admit decodes a line. It returns an error if the operation is unknown, or if one of its guards refuses it.
func (ops Operations) admit(line []byte) (request, error) {
	name, err := operationName(line)
	if err != nil {
		return request{}, ErrUsage.Wrap(err)
	}
	op, known := ops[name]
	if !known {
		return request{}, ErrUsage.Errorf("no operation %.20q", name)
	}
	fields := op.newRequest()
	if err := json.Unmarshal(line, fields); err != nil {
		return request{}, ErrUsage.Wrap(err)
	}
	return request{op, name, fields}, ops.Check(name)
}

// leadingName matches the start of a request whose first field is op, as in all requests of the Python package.
var leadingName = regexp.MustCompile(`^\{"op": ?"(\w+)"`)

// operationName returns the field op of a line. It avoids a second pass over a push, which may have 1 MiB of state.
func operationName(line []byte) (string, error) {
	if match := leadingName.FindSubmatch(line); match != nil {
		return string(match[1]), nil
	}
	var q struct {
		Op string `json:"op"`
	}
	err := json.Unmarshal(line, &q)
	return q.Op, err
}
