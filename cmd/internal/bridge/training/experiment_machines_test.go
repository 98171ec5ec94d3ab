package training

import "testing"

func TestFinishedJobComparesEachMachineWithItself(t *testing.T) {
	on := func(machine, options string) *script {
		s := started(machine+options, "", options)
		s.Part, s.Machine, s.Paths = true, machine, []string{"--data"}
		return s
	}
	var e *experiment
	for _, s := range []*script{on("a", "--lr 1,--data /a,--node 0"), on("b", "--lr 1,--data /b,--node 1"), on("c", "--lr 1,--data /a,--node 0")} {
		e = e.after(s, e != nil)
	}
	for name, c := range map[string]struct {
		asks      *script
		isRefused bool
	}{
		"the same command":                 {on("b", "--lr 1,--data /b,--node 1"), false},
		"another output":                   {on("b", "--lr 1,--data /b,--node 1,--output-dir x"), false},
		"a late machine with its own path": {on("d", "--lr 1,--data /d,--node 2"), false},
		"a replacement":                    {on("d", "--lr 1,--data /b,--node 1"), false},
		"another rate":                     {on("a", "--lr 9,--data /a,--node 0"), true},
		"another rate on new machines":     {on("d", "--lr 9,--data /a,--node 0"), true},
		"other data on the same machine":   {on("c", "--lr 1,--data /c,--node 0"), true},
		"the arguments of another machine": {on("c", "--lr 1,--data /b,--node 1"), true},
	} {
		if got := e.finishedConflict(c.asks); (got != "") != c.isRefused {
			t.Errorf("%s: got %q", name, got)
		}
		if c.asks.Accept = true; e.finishedConflict(c.asks) != "" {
			t.Errorf("%s: it is refused with --accept-result", name)
		}
	}
}
