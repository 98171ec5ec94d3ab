package admin

import (
	"testing"
	"time"

	"tributary/cluster/authority"
)

// A job that is restored into the store that it was just taken out of must not seem to come from the future.
func TestRestoreTokenFollowsTheHaltOfAJob(t *testing.T) {
	store := authority.NewMemory(time.Now)
	var last uint64
	for _, key := range []string{NodePrefix + "a", RecordKey("j"), LostKey("j")} {
		var err error
		if last, err = store.CAS(t.Context(), authority.Op{Key: key, Value: []byte("x")}); err != nil {
			t.Fatal(err)
		}
	}
	if token, err := currentToken(t.Context(), store); token != last || err != nil {
		t.Errorf("got the token %d and %v, want %d", token, err, last)
	}
}
