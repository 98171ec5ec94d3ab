package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/job/plan"
	"tributary/optim"
)

// States holds the states that a job's first ranks had before one step, without their bodies.
type States struct {
	Heads [][]byte // by rank; nil for a state that is empty or gone
	// Norm is the norm of the previous update's gradient before it was clipped. It is nil unless the job clips that norm.
	Norm *float64
}

// stepNorm is the norm that came with the state of rank 0 at a step.
type stepNorm struct {
	step uint64
	norm *float64
}

func normOf(m *wire.Message) *float64 {
	if norm, ok := wire.NormOf(&m.Header); ok {
		return &norm.Value
	}
	return nil
}

// LoadStates is like [Worker.LoadState] for the ranks below the given one, whose states it requests together.
func (w *Worker) LoadStates(ctx context.Context, ranks int, step uint64) (States, error) {
	return w.loadStates(ctx, ranks, step, w.LoadState)
}

// LoadStates is like [Seat.LoadState] for [Worker.LoadStates].
func (s *Seat) LoadStates(ctx context.Context, ranks int, step uint64) (States, error) {
	return s.w.loadStates(ctx, ranks, step, s.LoadState)
}

// loadStates reads several states at once, each in a goroutine, and waits for them.
func (w *Worker) loadStates(ctx context.Context, ranks int, step uint64, load func(context.Context, int, uint64) ([]byte, error)) (States, error) {
	x := States{Heads: make([][]byte, ranks)}
	loads, loading := errgroup.WithContext(ctx)
	loads.SetLimit(readWindow)
	for rank := range ranks {
		loads.Go(func() (err error) {
			if x.Heads[rank], err = load(loading, rank, step); errors.Is(err, wire.ErrGone) {
				return nil
			}
			return err
		})
	}
	if err := loads.Wait(); err != nil {
		return States{}, err
	}
	var last stepNorm
	err := w.call(ctx, func() { last = w.ses.ranks.lastNorm })
	if err == nil && last.step == step {
		x.Norm = last.norm
	}
	return x, err
}

// FetchStates is like [Reader.Fetch], but reads the last states of the ranks below the given one. A head above 1 MiB
// counts as gone.
func (r Reader) FetchStates(ctx context.Context, p *plan.Pipeline, ranks int) (States, error) {
	f := stateFetcher{fetcher: newFetcher(r.Data, r.Control, p, optim.Eval, r.name()), states: States{Heads: make([][]byte, ranks)}}
	f.needsEnd = true
	f.start(0, 0, again) // It follows the job's decisions, and wants no chunk.
	for rank := range ranks {
		f.missing = append(f.missing, rank)
	}
	if err := f.listening(ctx, func() error { return f.read(ctx) }); err != nil {
		return States{}, fmt.Errorf("read the ranks' states of %q: %w", p.Spec.Name, err)
	}
	return f.states, nil
}

type stateFetcher struct {
	*fetcher
	states  States
	missing []int // ranks
}

func (f *stateFetcher) read(ctx context.Context) error {
	every := time.NewTicker(again)
	defer every.Stop()
	f.fetchDecisions()
	for len(f.missing) > 0 {
		select {
		case m := <-f.inbox:
			if err := f.handle(m); err != nil {
				return err
			}
		case <-every.C:
			f.fetchDecisions()
			f.requestMissing()
		case <-ctx.Done():
			return fmt.Errorf("no answer for rank %d: %w", f.missing[0], ctx.Err())
		}
	}
	return nil
}

func (f *stateFetcher) canRead() bool { return f.known() && f.ended() }

func (f *stateFetcher) requestMissing() {
	if !f.canRead() {
		return
	}
	for _, rank := range f.missing {
		k := f.led.Keeper(rank, f.led.Shards(f.pipe.Shards))
		h := f.header(wire.AskState)
		h.Shard, h.Rank, h.Step = uint32(k), uint32(rank), f.version()
		if k < len(f.led.Epochs) {
			h.Epoch = f.led.Epochs[k]
		}
		f.send(f.data, comm.ShardSubject(f.pipe.Spec.Name, k, f.name), &h)
	}
}

func (f *stateFetcher) handle(m *wire.Message) error {
	defer m.Release()
	if m.Kind == wire.State {
		f.takeState(m)
		return nil
	}
	couldRead := f.canRead()
	err := f.take(m)
	if err == nil && !couldRead {
		f.requestMissing()
	}
	return err
}

func (f *stateFetcher) takeState(m *wire.Message) {
	i := slices.Index(f.missing, int(m.Rank))
	isFinal := m.Code == wire.OK || m.Code == wire.ErrGone || m.Code == wire.ErrTooLarge
	if i < 0 || !isFinal || !f.canRead() || m.Timeline != f.led.Timeline || m.Step != f.version() || !m.Sound() {
		return
	}
	f.missing = slices.Delete(f.missing, i, i+1)
	f.states.Heads[m.Rank] = append([]byte(nil), m.Tail...)
	if m.Rank == 0 {
		f.states.Norm = normOf(m)
	}
}
