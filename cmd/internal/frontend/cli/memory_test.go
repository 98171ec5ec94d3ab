package cli

import (
	"runtime"
	"runtime/debug"
	"testing"
	"testing/fstest"
	"time"
)

func TestMemory(t *testing.T) {
	const machine = "MemTotal:       16384 kB\nMemFree:  1 kB\n"
	for name, c := range map[string]struct {
		files map[string]string
		want  int64
	}{
		"unknown":     {nil, 0},
		"a machine":   {map[string]string{"proc/meminfo": machine, "proc/self/cgroup": "0::/user.slice\n", "sys/fs/cgroup/user.slice/memory.max": "max\n"}, 16384 << 10},
		"a container": {map[string]string{"proc/meminfo": machine, "proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "1000000\n"}, 1000000},
		"a service, by its slice": {map[string]string{"proc/meminfo": machine, "proc/self/cgroup": "0::/system.slice/ps.service\n",
			"sys/fs/cgroup/system.slice/ps.service/memory.max": "3000000\n", "sys/fs/cgroup/system.slice/memory.max": "2000000\n"}, 2000000},
		"version 1": {map[string]string{"proc/meminfo": machine, "proc/self/cgroup": "5:cpu,cpuacct:/x\n4:memory:/docker/ab\n",
			"sys/fs/cgroup/memory/docker/ab/memory.limit_in_bytes": "4000000\n", "sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n"}, 4000000},
		"version 1 in a container": {map[string]string{"proc/meminfo": machine, "proc/self/cgroup": "4:memory:/docker/ab\n", "sys/fs/cgroup/memory/memory.limit_in_bytes": "5000000\n"}, 5000000},
		"more than there is":       {map[string]string{"proc/meminfo": machine, "proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "99999999999\n"}, 16384 << 10},
	} {
		root := fstest.MapFS{}
		for file, text := range c.files {
			root[file] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := memory(root); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

// The collector's pace follows the live heap: 400 MB of live data do not allow 400 MB of garbage.
func TestPace(t *testing.T) {
	before := debug.SetGCPercent(100)
	defer debug.SetGCPercent(before)
	p := &pace{ownPercent: true}
	p.set()
	big := make([]byte, 400<<20)
	for end := time.Now().Add(time.Minute); ; runtime.Gosched() {
		runtime.GC()
		now := debug.SetGCPercent(100)
		if debug.SetGCPercent(now); now == garbagePercent {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("the heap may grow by %d percent, want %d", now, garbagePercent)
		}
	}
	runtime.KeepAlive(big)
	if got := percentFor(1 << 20); got != 1600 {
		t.Errorf("a small heap may grow by %d percent, want 1600", got)
	}
}

func TestSoftLimit(t *testing.T) {
	const mb = 1 << 20
	for name, c := range map[string]struct {
		usage
		capacity, want int64
	}{
		"vectors outside the heap count":   {usage{live: 50 * mb, runtime: 60 * mb, outside: 800 * mb}, 1000 * mb, 100 * mb},
		"some garbage always fits":         {usage{live: 50 * mb, overhead: 10 * mb, runtime: 70 * mb, outside: 990 * mb}, 1000 * mb, 92 * mb},
		"garbage is bounded without limit": {usage{live: 50 * mb, runtime: 60 * mb}, 0, 178 * mb},
		"free pages are kept":              {usage{live: 50 * mb, runtime: 700 * mb}, 1000 * mb, 700 * mb},
		"free pages yield to the capacity": {usage{live: 50 * mb, runtime: 700 * mb, outside: 600 * mb}, 1000 * mb, 300 * mb},
	} {
		if got := c.limit(c.capacity, true); got != c.want {
			t.Errorf("%s: got %d MiB, want %d", name, got/mb, c.want/mb)
		}
	}
}
