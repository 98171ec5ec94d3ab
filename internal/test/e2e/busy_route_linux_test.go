package e2e

import (
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"tributary/comm"
	"tributary/internal/test/tier"
)

// Each message takes four seconds on the route from b0 to b2, and pings wait behind all of them. None is lost, and b2
// keeps counting b0.
func TestBusyRoute(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	if !ownNetwork(t) {
		return
	}
	urls, pids := bridgedBrokers(t)
	from, to := connect(t, urls[0]), connect(t, urls[2])
	sub, err := to.SubscribeSync("bulk")
	closed(t, err)
	await(t, patience, say("b0 knows the subscription"), func() bool {
		closed(t, from.Publish("bulk", nil))
		_, err := sub.NextMsg(time.Second)
		return err == nil
	})
	shape := "-t " + strconv.Itoa(pids[0]) + " -n tc qdisc add dev eth0 root tbf rate 8mbit burst 128kb latency 100ms"
	closed(t, exec.Command("nsenter", strings.Fields(shape)...).Run())
	const messages, size = 4, 4 << 20
	for range messages {
		closed(t, from.Publish("bulk", make([]byte, size)))
	}
	received := 0
	await(t, patience, say("all messages arrive"), func() bool {
		if lost := comm.BrokerReach(t.Context(), to).Lost; len(lost) > 0 {
			t.Fatalf("b2 has lost %v", lost)
		}
		if m, err := sub.NextMsg(100 * time.Millisecond); err == nil {
			received += len(m.Data)
		}
		return received == messages*size
	})
}
