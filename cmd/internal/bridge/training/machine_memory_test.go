package training

import (
	"strings"
	"testing"

	"tributary/job/plan"
)

func TestWarningOfASmallMachine(t *testing.T) {
	q, spec := largeScript(t, `"optimizer":{"rule":"adamw"},`)
	servers := fourServers(256e9)
	rec, _ := fitted(servers, fourMachines, q, spec)
	p := servers.compile(rec)
	server, worker := p.Processes()
	for name, c := range map[string]struct {
		listed int
		need   int64
	}{"trains and serves": {4, server + worker}, "stands by": {8, worker}, "uses a cluster": {0, worker}} {
		o := Options{Machines: fourMachines, OneServer: c.listed > 0}
		o.Machines.Servers = c.listed
		for _, o.Memory = range []int64{0, c.need} {
			if text := o.memoryWarning(p); text != "" {
				t.Errorf("a machine that %s: %s", name, text)
			}
		}
		o.Memory = c.need * 9 / 10
		if text := o.memoryWarning(p); !strings.Contains(text, plan.Rounded(c.need)) || !strings.Contains(text, plan.Rounded(o.Memory)) {
			t.Errorf("a machine that %s needs %d bytes and has %d: %q", name, c.need, o.Memory, text)
		}
	}
	for memory, want := range map[int64]string{worker: "too little", server + worker: "training waits", 256e9: "training continues"} {
		if text := p.ExplainMachine(memory, 4); !strings.Contains(text, want) {
			t.Errorf("%d bytes are explained as %q, want %q", memory, text, want)
		}
	}
}
