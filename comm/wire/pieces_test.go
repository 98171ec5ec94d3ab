package wire

import (
	"bytes"
	"math"
	"math/bits"
	"reflect"
	"testing"

	"tributary/internal/base/pieces"
)

func TestPieceViews(t *testing.T) {
	v := pieces.NewValue([]byte("a value of some length"))
	var offer Message
	Offer(v.Ref).Put(&offer.Header)
	_, isRequest := PieceRequestOf(&offer.Header)
	_, isReply := PieceReplyOf(&offer)
	if ref, ok := OfferOf(&offer.Header); !ok || ref != v.Ref || isRequest || isReply {
		t.Errorf("an offer reads as %v, %v, as a request: %v, as a reply: %v", ref, ok, isRequest, isReply)
	}
	for _, q := range []pieces.Request{{Ref: v.Ref, At: 3, Len: 7}, {Ref: v.Ref, Probe: 4}} {
		var h Header
		PieceRequest(q).Put(&h)
		if got, ok := PieceRequestOf(&h); !ok || got != q {
			t.Errorf("got %+v, want %+v", got, q)
		}
		reply, _ := v.Answer(q)
		h = Header{}
		PieceReply(reply).Put(&h)
		if got, ok := PieceReplyOf(NewMessage(h, reply.Data, nil)); !ok || !reflect.DeepEqual(got, reply) {
			t.Errorf("got %+v, want %+v", got, reply)
		}
		if _, ok := PieceReplyOf(NewMessage(h, []byte("damaged"), nil)); ok {
			t.Errorf("the reply to %+v is accepted with another payload", q)
		}
	}
}

func FuzzOfferedState(f *testing.F) {
	f.Add(OfferedState{{Len: 5, Sum: 6}, {Len: math.MaxUint64}}.Payload(), int64(10))
	f.Add(OfferedState{{Len: 5}, {Len: 5, Sum: 7}}.Payload(), int64(10))
	f.Add([]byte("short"), int64(0))
	f.Fuzz(func(t *testing.T, payload []byte, limit int64) {
		o, ok := OfferedStateOf(payload)
		if !ok || limit < 0 {
			return
		}
		total, carry := bits.Add64(o[StateHead].Len, o[StateBody].Len, 0)
		if !bytes.Equal(o.Payload(), payload) || o.Fits(limit) != (carry == 0 && total <= uint64(limit)) {
			t.Errorf("%x is %+v; within %d bytes: %v", payload, o, limit, o.Fits(limit))
		}
	})
}
