package client

import (
	"errors"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
)

const refusedGradient = `rank 0, step 0: grad of tensor "w" is not finite at element 1`

// A shard tells both the worker and the coordinator of a NaN, so the worker may first hear of it from either.
func TestRefusedGradientHasOneErrorInAnyOrder(t *testing.T) {
	refuse := func(x *script) {
		x.fromShard(2, wire.Header{Kind: wire.Ack, Chunk: 11, Code: wire.ErrNotFinite, Text: refusedGradient}, nil)
	}
	halt := func(x *script) { x.decide(ledger.Decision{Kind: ledger.Halt, Reason: "worker me: " + refusedGradient}) }
	for name, events := range map[string][]func(*script){"refusal first": {refuse, halt}, "halt first": {halt, refuse}} {
		x := pushing(t, nil)
		for i, event := range events {
			event(x)
			if err := x.s.Err(); !errors.Is(err, wire.ErrNotFinite) || errors.Is(err, ErrHalted) || err.Error() != refusedGradient {
				t.Errorf("%s, after %d messages: got %v", name, i+1, err)
			}
		}
	}
}

func TestRefusedGradientOfAnotherProcessIsAHalt(t *testing.T) {
	for culprit, x := range map[string]*script{
		"me-too": pushing(t, nil),
		"me":     newScript(t, nil).member(0), // An earlier process with this name has pushed.
	} {
		x.decide(ledger.Decision{Kind: ledger.Halt, Reason: "worker " + culprit + ": " + refusedGradient})
		if err := x.s.Err(); !errors.Is(err, ErrHalted) || errors.Is(err, wire.ErrNotFinite) {
			t.Errorf("the gradient of %s: got %v", culprit, err)
		}
	}
}
