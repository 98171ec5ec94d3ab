package coord

import (
	"testing"

	"tributary/comm/wire"
)

// A Join without a nonce gets the job's record and admits no worker, also under the name of a live worker.
func TestJoinWithoutNonceAsksForRecord(t *testing.T) {
	o := running(t, nil)
	live, decisions := *o.c.workers.byName["a"], len(o.decided)
	for _, name := range []string{"a", "new"} {
		o.outs = nil
		o.join(name, 0)
		if len(o.outs) != 1 {
			t.Fatalf("%s: got %+v, want one answer", name, o.outs)
		}
		if x := o.outs[0]; x.Worker != name || x.H.Kind != wire.Welcome || x.H.Code != wire.OK || x.H.Incarnation != 0 || string(x.Tail) != "spec" {
			t.Errorf("%s: got %+v, want a Welcome with the record and no incarnation", name, x)
		}
	}
	if o.c.workers.byName["new"] != nil || *o.c.workers.byName["a"] != live || len(o.decided) != decisions {
		t.Errorf("the request changed the job: workers %v, %d decisions after %d", o.c.workers.byName, len(o.decided), decisions)
	}
}
