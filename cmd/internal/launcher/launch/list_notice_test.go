package launch

import (
	"testing"
	"time"
)

// A server gets shards before its launcher is ready, because the machine's broker may take long to catch up.
func TestNoticeJustAfterAReturnLosesNoStep(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.flags.Replicas = 1
		for range 3 {
			w.addMachine(1)
		}
		w.settle()
		c := w.machines[2]
		w.allowRollback()
		w.kill(c, false)
		w.start(c)
		c.lags.Store(true)
		w.train(w.machines[:2]...)
		w.await("a step without a checkpoint", func() bool { return w.reached.Load() == w.history().Step()+2 })
		w.floor.Store(w.reached.Load())
		w.notice(time.Millisecond, c)
		w.train(w.machines[:2]...)
		w.says(c, "the others have taken over")
	})
}
