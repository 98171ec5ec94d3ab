package comm

import (
	"errors"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
)

// BrokerReady is where an embedded broker says why it cannot store; nothing if it can.
const BrokerReady = "tb.broker.ready"

// troubleWait is how long a broker may take to say whether it can store.
const troubleWait = time.Second

// BrokerTrouble asks the broker why it does not store what it is sent. Only embedded
// ones can tell.
func BrokerTrouble(nc *nats.Conn) string {
	switch m, err := nc.Request(BrokerReady, nil, troubleWait); {
	case errors.Is(err, nats.ErrNoResponders):
		return "the broker does not store decisions"
	case err != nil:
		return "the broker does not answer"
	default:
		return string(m.Data)
	}
}

// BrokerCount is where an embedded broker says how many brokers its cluster has when all run.
const BrokerCount = "tb.broker.count"

// Brokers asks how many brokers the cluster has; 0 if they do not tell.
func Brokers(nc *nats.Conn) int {
	m, err := nc.Request(BrokerCount, nil, troubleWait)
	if err != nil {
		return 0
	}
	n, _ := strconv.Atoi(string(m.Data)) // 0 for anything else
	return n
}
