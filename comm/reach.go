package comm

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"
)

// An embedded broker of a cluster answers a request on ReachPrefix and its name with its [Reach]. Workers may ask, too,
// so the reply subject must begin with ReachReplyPrefix: otherwise they could make the broker publish anywhere.
const (
	ReachPrefix      = "tb.broker.reach."
	ReachReplyPrefix = "tb.broker.reached."
)

// Reach is a broker's report of its routes to the other brokers of its cluster.
type Reach struct {
	Broker string   `json:"broker"`
	Size   int      `json:"size"`           // the configured number of brokers
	Peers  []string `json:"peers"`          // the brokers to which it has a route that makes progress
	Lost   []string `json:"lost,omitempty"` // the brokers to which it had a route earlier
}

// missing returns the number of brokers to which the broker has no route.
func (r Reach) missing() int { return max(0, r.Size-1-len(r.Peers)) }

// BrokerReach returns the report of the broker to which nc is connected. It returns the zero value if that broker is in
// no cluster, or does not answer, as an older or plain NATS server does not.
func BrokerReach(ctx context.Context, nc *nats.Conn) Reach {
	asker := reachAsker{nc: nc}
	defer asker.close()
	return asker.askOwn(ctx)
}

// AskReach returns the report of the broker with the given name, or the zero value if it does not answer.
func AskReach(ctx context.Context, nc *nats.Conn, broker string) Reach {
	asker := reachAsker{nc: nc}
	defer asker.close()
	return asker.ask(ctx, broker)
}

// reachAsker asks brokers for their reports. It keeps its subscription between answered questions, because a broker
// tells all others of each new one.
type reachAsker struct {
	nc      *nats.Conn
	sub     *nats.Subscription // nil until a question needs it
	answers chan *nats.Msg
}

func (a *reachAsker) askOwn(ctx context.Context) Reach {
	if a.nc.ConnectedClusterName() == "" {
		return Reach{}
	}
	return a.ask(ctx, a.nc.ConnectedServerName())
}

func (a *reachAsker) ask(ctx context.Context, broker string) Reach {
	if ValidToken(broker) != nil || a.subscribe() != nil || a.nc.PublishRequest(ReachPrefix+broker, a.sub.Subject, nil) != nil {
		return Reach{}
	}
	ctx, cancel := context.WithTimeout(ctx, troubleWait)
	defer cancel()
	select {
	case m := <-a.answers:
		if r := (Reach{}); json.Unmarshal(m.Data, &r) == nil {
			return r
		}
	case <-ctx.Done():
	}
	a.close() // A late answer must not be taken for that to the next question.
	return Reach{}
}

func (a *reachAsker) subscribe() (err error) {
	if a.sub != nil && len(a.answers) == 0 { // Two brokers with one name would have left a second answer.
		return nil
	}
	a.close()
	a.answers = make(chan *nats.Msg, 1) // SubscribeSync would allocate a queue of 512 KiB.
	a.sub, err = a.nc.ChanSubscribe(ReachReplyPrefix+rand.Text(), a.answers)
	return err
}

func (a *reachAsker) close() {
	if a.sub != nil {
		a.sub.Unsubscribe() // fails only when the connection has ended
		a.sub = nil
	}
}

// MissingRoutes asks nc's broker and its peers for their routes. It describes those that are missing, or returns "".
func MissingRoutes(ctx context.Context, nc *nats.Conn) string {
	own := BrokerReach(ctx, nc)
	reports := make([]Reach, len(own.Peers))
	var asking sync.WaitGroup
	for i, peer := range own.Peers {
		asking.Go(func() { reports[i] = AskReach(ctx, nc, peer) })
	}
	asking.Wait()
	return describeMissing(append(reports, own))
}

func describeMissing(reports []Reach) string {
	var names, lines []string
	for _, r := range reports {
		names = slices.Concat(names, r.Peers, r.Lost)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	for _, r := range reports {
		unnamed := r.missing()
		for _, name := range names {
			if r.missing() > 0 && name != r.Broker && !slices.Contains(r.Peers, name) {
				unnamed--
				lines = append(lines, "no route between brokers "+min(r.Broker, name)+" and "+max(r.Broker, name))
			}
		}
		if unnamed > 0 {
			lines = append(lines, fmt.Sprintf("broker %s has routes to %d of %d others", r.Broker, len(r.Peers), r.Size-1))
		}
	}
	slices.Sort(lines)
	return strings.Join(slices.Compact(lines), "; ")
}
