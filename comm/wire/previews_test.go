package wire

import (
	"bytes"
	"testing"
)

func FuzzConfirmed(f *testing.F) {
	f.Add(AppendConfirmed(nil, []Confirmed{{1, 2}, {3, 1 << 31}}))
	f.Add(make([]byte, 9))
	f.Fuzz(func(t *testing.T, payload []byte) {
		want := payload
		if len(payload)%confirmedBytes != 0 {
			want = nil
		}
		if got := AppendConfirmed(nil, DecodeConfirmed(payload)); !bytes.Equal(got, want) {
			t.Errorf("%x is read as %x", payload, got)
		}
	})
}
