package coord

import (
	"maps"
	"slices"
	"time"

	"tributary/comm/wire"
)

// A worker whose broker loses power is silent until it has moved to another broker, which takes longer than
// timeouts.worker. It is not lost, unless it ran on that broker's machine. Heartbeats name their brokers, so the
// coordinator can tell a silent broker from a silent worker.

// brokerMove is the longest silence of a worker that leaves a silent broker: the 4 s of the move, and the time between
// two heartbeats.
const brokerMove = 4*time.Second + 500*time.Millisecond

// brokerSet holds what the heartbeats of workers and servers have said about the brokers.
type brokerSet struct {
	heard map[string]time.Duration // when a heartbeat has last passed through each broker, within brokerMove
	own   string                   // the broker of the coordinator's server
}

// observeBroker records the broker through which the heartbeat m of a worker or a server has passed.
func (ws *workerSet) observeBroker(m *wire.Message, now time.Duration) {
	if m.Kind == wire.Beat {
		w := ws.byName[m.Worker]
		if w == nil || w.nonce != m.Seq {
			return
		}
		w.uplink = wire.UplinkOf(&m.Header)
	} else if m.Worker == ws.cfg.Node {
		ws.brokers.own = m.Broker
	}
	if m.Broker != "" {
		ws.brokers.heard[m.Broker] = now
	}
}

// forgetBrokers removes the brokers that have been silent for too long to matter.
func (ws *workerSet) forgetBrokers(now time.Duration) {
	maps.DeleteFunc(ws.brokers.heard, func(_ string, at time.Duration) bool { return now-at > brokerMove })
}

// mayBeMoving reports whether a worker that was last heard through the uplink at the time seen may still be on its way
// to another broker.
func (ws *workerSet) mayBeMoving(uplink wire.Uplink, seen, now time.Duration) bool {
	heard, known := ws.brokers.heard[uplink.Broker]
	works := known && heard > seen+ws.cfg.WorkerTimeout/2
	return uplink.Remote && !works && now-seen <= brokerMove
}

// sharedBroker describes the coordinator's broker if a live worker uses it from another machine. If that broker and the
// coordinator fail together, the next coordinator must wait for the worker.
func (ws *workerSet) sharedBroker() wire.SharedBroker {
	shared := wire.Uplink{Broker: ws.brokers.own, Remote: true}
	if !slices.ContainsFunc(ws.order, func(w *worker) bool { return w.alive && w.uplink == shared }) {
		return wire.SharedBroker{}
	}
	return wire.SharedBroker{Name: shared.Broker, Remote: ws.countRemote()}
}

// countRemote returns the number of live workers whose broker is on another machine.
func (ws *workerSet) countRemote() (count int) {
	for _, w := range ws.order {
		if w.alive && w.uplink.Remote {
			count++
		}
	}
	return count
}

// awaitsMovers reports whether workers that this coordinator has not heard may still be leaving its predecessor's broker.
func (ws *workerSet) awaitsMovers(now time.Duration) bool {
	former := ws.cfg.FormerBroker
	return ws.countRemote() < former.Remote && ws.mayBeMoving(wire.Uplink{Broker: former.Name, Remote: true}, ws.vacantSince, now)
}
