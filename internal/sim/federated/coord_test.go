package federated

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/server/coord"
	"tributary/internal/server/roster"
	"tributary/job"
	"tributary/job/plan"
)

// office runs a cluster's coordinator in virtual time, with one shard and one worker. The worker's clients take as long
// as those of a simulation.
type office struct {
	c     *coord.Coordinator
	who   latency
	now   time.Duration
	grace time.Duration
	made  []*ledger.Decision // the decisions from the first opening of a round on
	open  *ledger.Round      // nil if no round is open
	comes []time.Duration    // by place, the time at which the client finishes
	told  map[int]uint64     // by place, the opening of the round since which the coordinator knows that the client has finished
	ticks []time.Duration    // the times at which a timer of the coordinator may expire
}

func (o *office) do(outs []coord.Out) {
	for _, x := range slices.Clone(outs) {
		switch x.Kind {
		case coord.Propose:
			d := x.Decision
			switch d.Kind {
			case ledger.Open:
				o.opened(d.Round)
				o.made = append(o.made, d)
			case ledger.Close, ledger.Abort, ledger.Halt:
				o.open, o.made = nil, append(o.made, d)
			default:
			}
			o.do(o.c.Decided(d.N, o.now))
		case coord.Enlist:
			o.do(o.c.Enlisted(x.Worker, x.Nonce, x.Nonce, o.now))
		}
	}
}

func (o *office) opened(r *ledger.Round) {
	o.open = r
	o.comes = append(o.comes, make([]time.Duration, len(r.Clients)-len(o.comes))...)
	for place, client := range r.Clients {
		if !r.Lags(place) {
			took, _, _ := o.who.of(client, r.Step, r.Try)
			o.comes[place] = o.now + took
		}
	}
	if r.Limit > 0 {
		o.ticks = append(o.ticks, o.now+r.Longest())
	}
}

// send passes a message of the shard or of the worker to the coordinator.
func (o *office) send(h wire.Header) {
	led := o.c.Ledger()
	h.Job, h.Epoch, h.Timeline, h.View, h.Worker, h.Incarnation = "fed", 1, led.Timeline, led.View, server, 1
	if len(led.Epochs) > 0 {
		h.Epoch = led.Epochs[0]
	}
	o.do(o.c.Handle(wire.NewMessage(h, nil, nil), o.now))
}

// beat sends a heartbeat of the shard's server.
func (o *office) beat() {
	h, tail := (&roster.Beat{Server: ledger.Server{Node: "ps-1", Process: 1}}).Encode("fed")
	o.do(o.c.Handle(wire.NewMessage(h, tail, nil), o.now))
}

// next advances the time to the next arrival or timer.
func (o *office) next() {
	at, place := o.now+100*time.Millisecond, -1
	for i, t := range o.comes {
		if t = max(t, o.now); o.open != nil && o.told[i] != o.made[len(o.made)-1].N && (t < at || t == at && place < 0) {
			at, place = t, i
		}
	}
	slices.Sort(o.ticks)
	if len(o.ticks) > 0 && o.ticks[0] < at {
		at, place, o.ticks = o.ticks[0], -1, o.ticks[1:]
	}
	if o.now = at; place < 0 {
		o.send(wire.Header{Kind: wire.Beat, Seq: 1, Known: o.c.Ledger().N}) // The heartbeat keeps the worker alive, so that no round fails for lack of clients.
		o.beat()
		o.send(wire.Header{Kind: wire.Alive})
		o.do(o.c.Tick(o.now))
		return
	}
	o.told[place] = o.made[len(o.made)-1].N
	o.ticks = append(o.ticks, o.now+o.grace)
	o.send(wire.Header{Kind: wire.Staged, Rank: uint32(place), Step: o.open.Step, Pulled: o.open.AskedFor(place), Examples: 1})
}

// The same arrivals give the same decisions in a simulation and on a cluster.
func TestDecidesAsTheCluster(t *testing.T) {
	for _, sets := range [][]string{
		nil, {"closing.late=drop"}, {"closing.grace=0s"}, {"closing={quorum: 0, grace: 0s}"}, {"closing={quorum: 2, grace: 0s, spread: 1, deadline: 0s}"},
		{"closing={quorum: 5, deadline: 6s, grace: 0s}"}, {"closing={quorum: 4, deadline: 5s}", "closing.late=drop"},
	} {
		t.Run(strings.Join(sets, " "), func(t *testing.T) {
			task := task(t, impatient, append(sets, "federated.latency.dropout=0", "workers=1", "servers=1")...) // A coordinator is not told of a client that drops out.
			rec, err := task.Record()
			if err != nil {
				t.Fatal(err)
			}
			pipe, err := plan.Compile(rec)
			if err != nil {
				t.Fatal(err)
			}
			cfg := coord.ConfigOf(pipe.Plan())
			cfg.Shards, cfg.WorkerTimeout, cfg.OnLoss = 1, 1000*time.Hour, job.Reassign
			cfg.Owners = []string{"ps-1"}
			o := &office{who: latency{task.Spec.Federated.Latency, task.Spec.Seed}, now: time.Hour, grace: time.Duration(task.Spec.Closing.Grace), told: map[int]uint64{}}
			o.c = coord.New(cfg, nil, 0, o.now)
			o.beat()
			o.send(wire.Header{Kind: wire.Join, Seq: 1, Text: protocol.OwnVersions().String()})
			var want []*ledger.Decision
			c := newClock(task.Spec, o.who)
			for range 12 {
				d, err := c.next()
				if want = append(want, d.lines...); err != nil {
					break // The simulation halts, and so does the cluster.
				}
			}
			want = want[1:] // Skip the decision that begins the job.
			for i := 0; len(o.made) < len(want); i++ {
				if i > 1e5 {
					t.Fatalf("the cluster has come to %d decisions, the simulation to %d", len(o.made), len(want))
				}
				o.next()
			}
			voids, late := 0, 0
			for i, d := range want {
				if d.Kind == ledger.Abort {
					voids++
				}
				if d.Kind == ledger.Open && d.Round.Asked != nil {
					late++
				}
				if o.made[i].Kind != d.Kind || !reflect.DeepEqual(o.made[i].Round, d.Round) || !slices.Equal(members(o.made[i]), members(d)) {
					t.Fatalf("decision %d of %d: the simulation has %s, the cluster %s", i, len(want), d.Encode(), o.made[i].Encode())
				}
			}
			t.Logf("%d decisions, %d voids, %d openings with clients who were late", len(want), voids, late)
		})
	}
}
