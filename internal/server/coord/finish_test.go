package coord

import (
	"testing"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/server/roster"
)

// finishAt requests a finish and lets the shards promise it.
func (o *office) finishAt(step uint64) {
	o.t.Helper()
	o.report(step, step)
	o.do(o.c.RequestFinish(step, o.now))
	o.wait(longestGap, step, step)
	if d := o.last(); d.Kind != ledger.Stop || d.Step != step || !d.Final {
		o.t.Fatalf("decided %+v, want a final stop at step %d", d, step)
	}
}

// A job finishes at exactly the requested step, also if its coordinator is replaced before the checkpoint.
func TestFinishEarly(t *testing.T) {
	for _, restart := range []bool{false, true} {
		o := running(t, func(*Config) {})
		o.finishAt(12)
		if restart {
			o.restart()
		}
		o.is("stopping")
		o.saved(12)
		if d := o.last(); d.Kind != ledger.Finish || d.Step != 12 {
			t.Fatalf("decided %+v, want a finish at step 12", d)
		}
		o.is("finished")
		if outs := o.c.RequestFinish(13, o.now); len(outs) > 0 {
			t.Errorf("a second request sent %+v", outs)
		}
	}
}

// An operator's stop does not finish the job, even if a worker asks for that at the same time.
func TestFinishDuringStop(t *testing.T) {
	o := running(t, func(*Config) {})
	o.report(12, 12)
	o.requestStop(true)
	o.do(o.c.RequestFinish(12, o.now))
	o.held(12)
	o.saved(13)
	o.is("stopped")
}

// A job that loses the step at which it was to finish runs on from its checkpoint. It must not finish there.
func TestFinishAfterRollback(t *testing.T) {
	o := running(t, func(c *Config) { c.Replace = 10 * time.Second })
	o.finishAt(12)
	o.serve(15*time.Second, roster.Beat{Server: ps1})
	if d := o.last(); d.Kind != ledger.Begin || d.Paused || o.c.led.Final {
		t.Fatalf("decided %+v, want a running timeline", d)
	}
	o.is("running")
}
