package cli

import (
	"bytes"
	"io/fs"
	"os"
	"path"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"strings"
)

// Garbage may grow to garbageBytes or, if that is more, to a share of what lives
// before it is collected. What lives in a server are parameters and the state of its
// optimizer: at Go's default it would take twice their memory. With small models,
// whose messages are garbage at once, that default would collect hundreds of times a
// second and cost a third of the throughput.
const (
	garbageBytes   = 64 << 20
	garbagePercent = 20
	smallHeap      = 4 << 20 // below it Go does not collect at 100 percent
)

// tuneMemory sets the collector's pace, and as its soft limit three quarters of
// the memory there is. GOGC and GOMEMLIMIT in the environment come first.
func tuneMemory() {
	if os.Getenv("GOGC") == "" {
		(&pace{}).set()
	}
	if os.Getenv("GOMEMLIMIT") == "" {
		if n := Memory(); n > 0 {
			debug.SetMemoryLimit(n / 4 * 3)
		}
	}
}

// pace resets the percentage by which the heap may grow after each garbage collection. It detects a collection by its
// marker object becoming garbage.
type pace struct{ percent int }

func (p *pace) set() {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	// Each change stops the world for a moment: small ones are not worth it.
	if n := percentFor(live[0].Value.Uint64()); 4*n < 3*p.percent || 3*n > 4*p.percent {
		p.percent = n
		debug.SetGCPercent(n)
	}
	runtime.AddCleanup(new([16]byte), (*pace).set, p)
}

// percentFor returns the percentage by which a heap with the given number of live bytes may grow.
func percentFor(live uint64) int {
	return max(garbagePercent, int(100*garbageBytes/max(live, smallHeap)))
}

// Memory returns the number of bytes that this process may use, or 0 if unknown.
func Memory() int64 { return memory(os.DirFS("/")) }

// memory is the machine's, or less if a container or the service manager sets a limit.
// root is the file system.
func memory(root fs.FS) int64 {
	limit := int64(0)
	if b, err := fs.ReadFile(root, "proc/meminfo"); err == nil {
		for line := range bytes.Lines(b) {
			if f := bytes.Fields(line); len(f) == 3 && string(f[0]) == "MemTotal:" {
				if n, err := strconv.ParseInt(string(f[1]), 10, 64); err == nil {
					limit = n << 10
				}
			}
		}
	}
	for _, file := range limitFiles(root) {
		b, err := fs.ReadFile(root, file)
		if err != nil {
			continue
		}
		// "max", or a number near 2⁶³ in version 1, is no limit.
		if n, err := strconv.ParseInt(string(bytes.TrimSpace(b)), 10, 64); err == nil && n > 0 && (limit == 0 || n < limit) {
			limit = n
		}
	}
	return limit
}

// limitFiles are the files with the limits of this process's control group and of
// all above it, in versions 1 and 2. A container sees its own group as the root,
// whatever name it is given.
func limitFiles(root fs.FS) []string {
	b, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return nil
	}
	var files []string
	for line := range strings.Lines(string(b)) {
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(parts) != 3 {
			continue
		}
		mount, file := "sys/fs/cgroup", "memory.max"
		if parts[1] != "" {
			mount, file = "sys/fs/cgroup/memory", "memory.limit_in_bytes"
			if !strings.Contains(","+parts[1]+",", ",memory,") {
				continue
			}
		}
		for group := path.Clean("/" + parts[2]); ; group = path.Dir(group) {
			files = append(files, path.Join(mount, group, file))
			if group == "/" {
				break
			}
		}
	}
	return files
}
