package comm

import (
	"errors"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
)

// BrokerReady is the request subject on which an embedded broker replies with the reason why it cannot store data. An
// empty reply means that it is ready.
const BrokerReady = "tb.broker.ready"

// troubleWait is the timeout of requests to BrokerReady and BrokerCount.
const troubleWait = time.Second

// BrokerTrouble asks the broker why it cannot store data and returns the reason, or "" if it can. Only embedded brokers
// give a specific reason.
func BrokerTrouble(nc *nats.Conn) string {
	why, _ := AskBrokerTrouble(nc)
	return why
}

// AskBrokerTrouble is like [BrokerTrouble], and also reports whether the broker itself has given the reason.
func AskBrokerTrouble(nc *nats.Conn) (why string, specific bool) {
	switch m, err := nc.Request(BrokerReady, nil, troubleWait); {
	case errors.Is(err, nats.ErrNoResponders):
		return "the broker does not store decisions", false
	case err != nil:
		return "the broker does not answer", false
	default:
		return string(m.Data), len(m.Data) > 0
	}
}

// BrokerCount is the request subject on which an embedded broker replies with the configured size of its cluster.
const BrokerCount = "tb.broker.count"

// Brokers returns the configured number of brokers in the cluster, or 0 if the broker does not report it.
func Brokers(nc *nats.Conn) int {
	m, err := nc.Request(BrokerCount, nil, troubleWait)
	if err != nil {
		return 0
	}
	n, _ := strconv.Atoi(string(m.Data)) // 0 for an invalid reply
	return n
}
