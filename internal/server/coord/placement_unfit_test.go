package coord

import (
	"strings"
	"testing"
	"time"

	"tributary/internal/core/protocol"
	"tributary/internal/server/roster"
)

// The owner of shard 1 is unfit. The job rolls back only if that lets it train, and otherwise says why not.
func TestUnfitServer(t *testing.T) {
	for hint, prepare := range map[string]func(o *office, other *roster.Beat){
		"After 10 s":               func(*office, *roster.Beat) {},
		"no server is left":        func(_ *office, other *roster.Beat) { other.Flags = roster.Unfit },
		"room for 1":               func(_ *office, other *roster.Beat) { other.Memory = 3e9 },
		"lack a part":              func(_ *office, other *roster.Beat) { other.Files = files(10, 0) },
		"timeouts.replace is 0":    func(o *office, _ *roster.Beat) { o.c.cfg.Replace = 0 },
		"cannot be computed again": func(o *office, _ *roster.Beat) { o.c.cfg.Unrepeatable = true },
		"a stop keeps every step":  func(o *office, _ *roster.Beat) { o.c.RequestStop("asked", o.now) },
		"no worker is alive":       func(o *office, _ *roster.Beat) { o.leave("a", "b") },
	} {
		o := running(t, func(c *Config) { c.Replace, c.OnLoss = 10*time.Second, protocol.Wait })
		o.saved(10)
		o.c.cfg.Copies = true
		o.c.cfg.Takes = func(held, _ int) int64 { return int64(held) * 2e9 }
		other := roster.Beat{Server: ps1, Files: files(10, 0, 1)}
		unfit := roster.Beat{Server: ps2, Files: files(10, 0, 1), Flags: roster.Unfit}
		prepare(o, &other)
		o.serve(9*time.Second, other, unfit)
		if w := o.c.Status(o.now).WaitingFor; w == nil || !strings.Contains(w.Hint, hint) {
			t.Errorf("the job waits for %#v, want the hint %q", w, hint)
		}
		o.serve(2*time.Second, other, unfit)
		if left := o.c.led.Timeline > 1; left != (hint == "After 10 s") || left == o.c.led.Has("ps-2") {
			t.Errorf("%s: timeline %d is on %v", hint, o.c.led.Timeline, o.c.led.Servers)
		}
	}
}
