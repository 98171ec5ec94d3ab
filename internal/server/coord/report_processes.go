package coord

import (
	"fmt"
	"strconv"
	"strings"

	"tributary/comm/wire"
	"tributary/internal/core/watch"
)

// sharedBy returns the processes that share the worker, as its latest heartbeat lists them.
func (w *worker) sharedBy() (processes []watch.Process) {
	for _, p := range wire.ParseProcesses(w.processes) {
		processes = append(processes, watch.Process(p))
	}
	return processes
}

// withAwaitedProcesses adds to the name of each shared worker the processes that it waits for. Shards cannot tell them,
// because they lack all ranks of a bundle until its mean arrives.
func (rp *reporter) withAwaitedProcesses(names []string) (texts []string) {
	for _, name := range names {
		var awaited []string
		if rp.workers.lives(name) {
			for _, p := range rp.workers.byName[name].sharedBy() {
				if p.Awaited {
					awaited = append(awaited, strconv.Itoa(p.Index))
				}
			}
		}
		switch {
		case len(awaited) == 1:
			name += fmt.Sprintf(" (its process %s)", awaited[0])
		case len(awaited) > 1:
			name += fmt.Sprintf(" (its processes %s)", strings.Join(awaited, ", "))
		}
		texts = append(texts, name)
	}
	return texts
}
