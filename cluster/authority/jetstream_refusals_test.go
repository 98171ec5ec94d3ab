package authority

import (
	"testing"
	"time"

	"tributary/internal/base/quota"
	"tributary/internal/test/bubble"
)

// Servers that start together in an account with max_streams: 1 are refused until the winner's stream appears.
func TestClusterMayRefuseWhileAnotherProcessCreatesTheStore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := refusals{clustered: true}
		for i, want := range []bool{false, false, true} {
			if got := isPermanent(r.judge(quota.ErrExceeded)); got != want {
				t.Errorf("refusal %d is final: %v", i+1, got)
			}
			<-time.After(creationTime / 2)
		}
	})
}
