package launch

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"tributary/internal/test/bubble"
)

func TestSlowPartIsNamed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var said strings.Builder
		var c Cmd
		c.place.Log = "log.jsonl"
		m := new(membership).newListed(nil, c, &console{stderr: &said})
		quick := m.sayIfSlow("a quick part")
		m.sayIfSlow("a slow part")
		time.Sleep(slowStart - time.Second) // The time is virtual.
		quick.Stop()
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if got, want := said.String(), "tributary: waiting for a slow part; the log is log.jsonl\n"; got != want {
			t.Errorf("the launcher says %q, want %q", got, want)
		}
	})
}
