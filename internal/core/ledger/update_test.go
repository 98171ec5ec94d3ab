package ledger

import (
	"slices"
	"testing"
)

// The longest journals that a Close can count still decode.
func TestLongJournals(t *testing.T) {
	o := Offer{}
	o.Actions = slices.Repeat([]Action{{Do: Read, Streams: make(Streams, 1024)}}, 80)
	b := o.Encode()
	got, err := DecodeOffer(b, 1)
	if err != nil || len(got.Actions) == 0 || len(got.Actions) != len(o.Actions) {
		t.Fatalf("an offer of %d bytes: %v", len(b), err)
	}
	d := Decision{N: 1, Kind: Close, Updates: slices.Repeat([]Update{got.Update}, MaxOffersBytes/len(b))}
	if _, err := Decode(d.Encode()); err != nil {
		t.Error(err)
	}
}

func FuzzOffer(f *testing.F) {
	f.Add((&Offer{Update{3, 9, Journal{Actions: []Action{{Do: Send}}}}, Streams{{1, 7}}}).Encode())
	f.Add([]byte(`{"streams":[[2,0]]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		if o, err := DecodeOffer(b, 2); err == nil && slices.ContainsFunc(o.Streams, func(s [2]uint64) bool { return s[0] > 1 }) {
			t.Errorf("streams %v of 2 ranks", o.Streams)
		}
	})
}
