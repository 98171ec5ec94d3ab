package node

import (
	"context"
	"slices"
	"testing"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/test/bubble"
	"tributary/layout"
	"tributary/shard"
)

// recorder is a connection that notes the subjects of the busy notices that are published on it.
type recorder struct {
	comm.Conn
	subjects []string
}

func (r *recorder) Publish(subject string, h *wire.Header, _ []byte) error {
	if h.Kind == wire.Ack && h.Code == wire.ErrBusy && h.Timeline == 3 && h.Epoch == 7 {
		r.subjects = append(r.subjects, subject)
	}
	return nil
}

// Workers hear from a shard that is large or in a long computation, and get no extra messages from other shards.
func TestReassure(t *testing.T) {
	for _, c := range []struct {
		params      int
		busy, heard bool
	}{{100, false, false}, {100, true, true}, {largeShard, false, true}} {
		bubble.Test(t, func(t *testing.T) {
			conn := &recorder{}
			pipe := &protocol.Plan{Terms: protocol.Terms{Layout: &layout.Layout{P: c.params}}}
			d := &shardDriver{loop: newLoop[shard.Out](1), host: &hostDriver{}, epoch: 7, shards: 1,
				job: &jobRun{node: &Node{opts: Options{Data: conn}}, rec: &protocol.Job{Name: "big"}, pipe: pipe}}
			if d.noteAudience(&ledger.State{Timeline: 3, Ranks: []ledger.Member{{Worker: "a"}, {}, {Worker: "a"}}}); c.busy {
				d.busy.since.Store(1)
			}
			ctx, cancel := context.WithTimeout(t.Context(), aliveEvery*3/2)
			defer cancel()
			if d.reassure(ctx); slices.Equal(conn.subjects, []string{comm.WorkerSubject("big", "a")}) != c.heard {
				t.Errorf("%+v: sent to %v", c, conn.subjects)
			}
		})
	}
}

// The large shards of a server send one message together, and none while no worker uses them.
func TestReassureOncePerServer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		conn, host := comm.NewMemory().Connect("ps-1"), &hostDriver{}
		defer conn.Close()
		run := &jobRun{node: &Node{opts: Options{Data: conn}}, rec: &protocol.Job{Name: "big"},
			pipe: &protocol.Plan{Terms: protocol.Terms{Layout: &layout.Layout{P: 8 * largeShard}}}}
		for range 8 {
			d := &shardDriver{loop: newLoop[shard.Out](1), host: host, shards: 8, job: run}
			d.noteAudience(&ledger.State{Timeline: 3, Ranks: []ledger.Member{{Worker: "a"}}})
			go d.reassure(t.Context())
		}
		time.Sleep(time.Minute) // virtual
		if n := conn.Stats().MsgsOut; n == 0 || n > uint64(inUseFor/aliveEvery) {
			t.Errorf("%d messages", n)
		}
	})
}
