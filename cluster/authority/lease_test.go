package authority

import (
	"testing"
	"time"
)

// A renewal writes the new value, also if the reply to the previous renewal was lost.
func TestLeaseSetValue(t *testing.T) {
	for _, replyLost := range []bool{false, true} {
		store := NewMemory(nil)
		l, err := store.Lease(t.Context(), "l", []byte("old"), time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		if replyLost {
			renewal := Op{Key: "l", Value: []byte("old"), Expect: l.Revision(), TTL: time.Hour}
			if _, err := store.casNonce(t.Context(), renewal, l.(*lease).nonce); err != nil {
				t.Fatal(err)
			}
		}
		l.(MutableLease).SetValue([]byte("new"))
		if err := l.Renew(t.Context()); err != nil {
			t.Fatal(err)
		}
		e, err := store.Get(t.Context(), "l")
		if err != nil || string(e.Value) != "new" || e.Revision != l.Revision() {
			t.Errorf("reply lost: %t; Get = %q at revision %d, %v; want new at %d", replyLost, e.Value, e.Revision, err, l.Revision())
		}
	}
}
