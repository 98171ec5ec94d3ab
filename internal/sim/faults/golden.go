package faults

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/core/snapshot"
	"tributary/internal/core/table"
)

// golden holds the results of running a plan without faults. A run with faults is compared with them.
type golden struct {
	cuts   map[uint64]*state    // the checkpoints, by step
	inputs map[input]uint32     // checksums of contributions
	params map[published]uint32 // checksums of each version of each chunk; the key's timeline is always 0
	whole  map[uint64]uint32    // checksums of the whole parameter vector, by version
	states map[rankStep]string  // the state of each rank before each step
}

// newGolden runs the plan without faults. It returns an error if that run fails.
func newGolden(p Plan) (*golden, error) {
	w, err := newWorld(p.Calm(), nil, nil)
	if err != nil {
		return nil, err
	}
	w.begin()
	w.run()
	if w.fault == "" {
		w.audit.end()
	}
	if w.fault != "" {
		return nil, fmt.Errorf("undisturbed run: %s", w.fault)
	}
	g := &golden{cuts: map[uint64]*state{0: initialState(w)}, inputs: w.audit.inputs, params: map[published]uint32{}, whole: w.audit.whole, states: w.audit.states}
	for key, crc := range w.audit.published { // This includes versions that no checkpoint holds.
		g.params[published{0, key.chunk, key.version}] = crc
	}
	for _, id := range w.auth.led.Cuts {
		if g.cuts[id.Step], err = w.readCut(id); err != nil {
			return nil, fmt.Errorf("undisturbed run: checkpoint at step %d: %w", id.Step, err)
		}
	}
	for v, st := range g.cuts {
		payloads, x := w.handedOut(st.f32["params"])
		g.whole[v] = wire.Checksum(wire.Bytes32(x))
		for c, payload := range payloads {
			g.params[published{0, uint32(c), v}] = wire.Checksum(payload)
		}
	}
	return g, nil
}

// handedOut returns the chunks of the parameters x as shards encode them for workers, and the values that workers decode from that.
func (w *world) handedOut(x []float32) (payloads [][]byte, decoded []float32) {
	decoded = make([]float32, len(x))
	for c := range w.layout.Chunks() {
		r, e := w.layout.Chunk(c), w.pipe.PullEncodingOf(c)
		payloads = append(payloads, e.Append(nil, x[r.Lo:r.Hi], nil))
		e.Decode(decoded[r.Lo:r.Hi], payloads[c], r.Len(), 0)
	}
	return payloads, decoded
}

func initialState(w *world) *state {
	st := newState()
	x := make([]float32, w.layout.P)
	r := w.layout.Chunk(0)
	r.Hi = w.layout.P
	if w.plan.First {
		x = given(w.plan.Seed, r)
	} else {
		w.layout.InitParams(w.plan.Seed, r, x)
	}
	st.f32["params"] = x
	return st
}

// state is the content of a checkpoint. f32 holds the per-parameter values, assembled from all shards. other holds the
// remaining sections, which must be equal on all shards that have them.
type state struct {
	f32    map[string][]float32
	other  map[string]string
	tables []snapshot.Section
	ahead  bool // Some chunks had passed the checkpoint's step when saved, so only "params" can be compared.
}

func newState() *state { return &state{f32: map[string][]float32{}, other: map[string]string{}} }

// readCut reads a checkpoint from the disks of all servers.
func (w *world) readCut(id ledger.CheckpointID) (*state, error) {
	st, filled := newState(), map[string]int{}
	for k := range w.auth.led.Parts(id, w.plan.Shards) {
		parts, err := w.whole(ledger.Part{Cut: id, Shard: k}, nil)
		if err != nil {
			return nil, fmt.Errorf("shard %d: %w", k, err)
		}
		parts = joinStates(parts)
		for i := range parts {
			p := &parts[i]
			if st.ahead = st.ahead || p.Name == snapshot.Ahead; p.Name == snapshot.Ahead || strings.HasPrefix(p.Name, "params+") || strings.HasPrefix(p.Name, "point/") {
				continue // These sections are not compared. An error in them shows in the steps after a resume.
			}
			if p.F32 != nil {
				if st.f32[p.Name] == nil {
					st.f32[p.Name] = make([]float32, w.layout.P)
				}
				filled[p.Name] += copy(st.f32[p.Name][p.Lo:p.Hi], p.F32)
				continue
			}
			x := string(p.Raw)
			if _, ok := table.PlaceOf(p.Name); ok {
				if st.tables = append(st.tables, *p); w.plan.Closing.Who != round.Each { // In an asynchronous job the rows depend on the order of the updates.
					st.other[fmt.Sprint(p.Name, " from parameter ", p.Lo)] = x
				}
				continue
			}
			if p.Name == snapshot.Missed {
				st.other[fmt.Sprint(p.Name, " from parameter ", p.Lo)] = fmt.Sprint(p.F64)
				continue
			}
			if p.F64 != nil {
				x = string(wire.Bytes64(p.F64))
			}
			if was, ok := st.other[p.Name]; ok && was != x && !(w.audit.stops.uneven[id] && w.audit.unevenness(id).Split) {
				return nil, fmt.Errorf("shard %d: %q differs from another shard's", k, p.Name)
			}
			st.other[p.Name] = x
		}
	}
	for _, name := range slices.Sorted(maps.Keys(filled)) {
		switch {
		case filled[name] == w.layout.P:
		case strings.HasPrefix(name, "residual/") && w.counts.Unstored > 0:
			// Some shards skipped this checkpoint while the store refused writes, and saved it only when the job
			// stopped at its step. Like workers, the audit ignores an error-feedback residual that some shards lack.
			delete(st.f32, name)
		default:
			return nil, fmt.Errorf("%q has %d of %d values", name, filled[name], w.layout.P)
		}
	}
	if w.plan.Closing.Who == round.Each { // Ignore buffer tensors: in an asynchronous job they depend on which push came last.
		for _, t := range w.layout.Tensors {
			if t.Buffer {
				clear(st.f32["params"][t.Offset : t.Offset+t.Len])
			}
		}
	}
	return st, nil
}

func (st *state) parameters() *state {
	return &state{f32: map[string][]float32{"params": st.f32["params"]}}
}

// diff describes how got differs bitwise from want, or returns "" if they are equal.
func (want *state) diff(got *state) string {
	if want == nil {
		return "the undisturbed run has no such step"
	}
	if got.ahead {
		want, got = want.parameters(), got.parameters()
	}
	names := slices.Sorted(maps.Keys(want.f32))
	if have := slices.Sorted(maps.Keys(got.f32)); !slices.Equal(names, have) {
		return fmt.Sprintf("sections %q, undisturbed run %q", have, names)
	}
	for _, n := range names {
		for i, x := range want.f32[n] {
			if math.Float32bits(got.f32[n][i]) != math.Float32bits(x) {
				return fmt.Sprintf("%s[%d] differs from the undisturbed run", n, i)
			}
		}
	}
	names = slices.Sorted(maps.Keys(want.other))
	if have := slices.Sorted(maps.Keys(got.other)); !slices.Equal(names, have) {
		return fmt.Sprintf("sections %q, undisturbed run %q", have, names)
	}
	for _, n := range names {
		if want.other[n] != got.other[n] {
			return fmt.Sprintf("%s differs from the undisturbed run", n)
		}
	}
	return ""
}
