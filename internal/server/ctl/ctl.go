// Package ctl defines the control requests that servers answer, and sends them.
package ctl

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"

	"tributary/comm"
)

// Subject returns the prefix of the NATS subjects on which a node handles control requests.
func Subject(node string) string { return "tb.ctl." + node }

// Busy is a node's reply if its coordinator did not take a request in time. A coordinator that has lost its connection
// to the store is blocked in this way until it learns that another one has taken over.
const Busy Refusal = "the coordinator is busy; try again"

// Refusal is an error that a node sent in reply to a control request, as opposed to a failure to reach the node.
type Refusal string

func (r Refusal) Error() string { return string(r) }

// Ask sends one control request to a node and decodes the answer into out,
// which may be nil.
func Ask(ctx context.Context, nc *nats.Conn, node, what string, req []byte, out any) error {
	return askWith(ctx, comm.NewRequester(nc), node, what, req, out)
}

func askWith(ctx context.Context, r *comm.Requester, node, what string, req []byte, out any) error {
	msg, err := r.Request(ctx, Subject(node)+"."+what, nil, req)
	if err != nil {
		return fmt.Errorf("%s: node %s does not answer: %w", what, node, err)
	}
	if msg.Header.Get(micro.ErrorCodeHeader) != "" {
		return Refusal(msg.Header.Get(micro.ErrorHeader))
	}
	if out == nil {
		return nil
	}
	if b, ok := out.(*Binary); ok {
		*b = msg.Data
		return nil
	}
	if err := json.Unmarshal(msg.Data, out); err != nil {
		return fmt.Errorf("%s: answer of node %s: %w", what, node, err)
	}
	return nil
}

// NATSRequester returns a function that sends control requests to nodes over the NATS connection nc, in the
// order of its calls.
func NATSRequester(nc *nats.Conn) Requester {
	r := comm.NewRequester(nc)
	return func(ctx context.Context, node, what string, req []byte, out any) error {
		return askWith(ctx, r, node, what, req, out)
	}
}

// Probe sends an empty request to one of a node's endpoints for files, and waits for the refusal. Nodes of all releases
// send that after their answers to the endpoint's earlier requests.
func Probe(ctx context.Context, ask Requester, node, what string) error {
	err := ask(ctx, node, what, nil, nil)
	if refused := Refusal(""); errors.As(err, &refused) {
		return nil
	}
	return err
}

// Sleep sleeps for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// NotHere is the text by which a node's error reply shows that the node does not coordinate the job.
const NotHere = "does not (yet) coordinate"

// All nodes listen on these subjects, for requests that contain a job's name.
const (
	WhereSubject = "tb.ctl.where" // nodes reply with the job's [Where]
	WakeSubject  = "tb.ctl.wake"  // wakes the servers of an idle job whose coordinator does not reply
)

// OnlyCoordinator is the NATS header with which a request on [WhereSubject] declines the list of owners. All nodes
// reply, so those lists together grow with the square of their number.
const OnlyCoordinator = "Tributary-Only-Coordinator"

// Where names the servers that run a job's coordinator and its shards.
type Where struct {
	Coordinator string   `json:"coordinator"`
	Owners      []string `json:"owners"` // by shard
}

// Nodes returns the sorted, distinct names of the servers that run the job's coordinator or shards.
func (w Where) Nodes() []string {
	return slices.Compact(slices.Sorted(slices.Values(append([]string{w.Coordinator}, w.Owners...))))
}

// Drained is a node's reply to a drain request. It lists what still keeps the node from shutting down.
type Drained struct {
	Needs   []string `json:"needs"`             // what jobs still need the node for, as sentences
	Jobs    []string `json:"jobs,omitempty"`    // the names of these jobs
	Trouble string   `json:"trouble,omitempty"` // why no other server takes a copy of the node's checkpoints
}

// Requester sends the control request named what to a node and decodes the reply into out, as [Ask] does.
type Requester func(ctx context.Context, node, what string, req []byte, out any) error
