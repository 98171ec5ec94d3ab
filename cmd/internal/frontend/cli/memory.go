package cli

import (
	"fmt"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// The garbage collector runs when garbage reaches garbageBytes or garbagePercent of the live heap, whichever is more.
// Go's default, GOGC=100, suits neither large nor small models. It would double the memory of a server whose heap holds
// parameters and optimizer state. With a small model the live heap is tiny, so discarded messages would trigger
// hundreds of collections a second and cost a third of the throughput.
const (
	garbageBytes   = 64 << 20
	garbagePercent = 20
	smallHeap      = 4 << 20 // Go's minimum heap size at GOGC=100

	leastGarbage  = 32 << 20 // the garbage that is allowed even under a tight memory limit
	usablePercent = 90       // the share of a memory limit to use; the rest is for growth between collections
)

// capacity is the number of bytes that this process may use, or 0 if that is unknown.
var capacity atomic.Int64

// LimitMemory makes the garbage collector keep this process within the given number of bytes, as far as its live data
// allow. It can only lower the limit, which starts at the value of [Memory].
func LimitMemory(bytes int64) {
	if old := capacity.Load(); bytes > 0 && (old == 0 || bytes < old) {
		capacity.Store(bytes)
	}
}

// SaveMemory makes the garbage collector keep garbage to its minimum from now on.
func SaveMemory() {
	LimitMemory(1)
	runtime.GC() // The limit takes effect after a collection.
}

// tuneMemory starts adjusting the GC percentage and the soft memory limit. GOGC and GOMEMLIMIT take precedence if set.
func tuneMemory() {
	LimitMemory(Memory())
	(&pace{ownPercent: os.Getenv("GOGC") == "", ownLimit: os.Getenv("GOMEMLIMIT") == ""}).set()
}

// pace adjusts the GC percentage (GOGC) and the soft memory limit after each garbage collection. To run after the next
// collection, pace.set registers itself as the cleanup of an object that is already unreachable.
type pace struct {
	ownPercent, ownLimit bool // whether pace controls each setting; false if GOGC or GOMEMLIMIT is set
	percent              int
	limit                int64
}

func (p *pace) set() {
	u := readUsage()
	// Each change briefly stops all goroutines, so small changes are skipped.
	if n := percentFor(uint64(u.live)); p.ownPercent && (4*n < 3*p.percent || 3*n > 4*p.percent) {
		p.percent = n
		debug.SetGCPercent(n)
	}
	if n := u.limit(capacity.Load(), p.ownPercent); p.ownLimit && max(n-p.limit, p.limit-n) > leastGarbage/4 {
		p.limit = n
		debug.SetMemoryLimit(n)
	}
	runtime.AddCleanup(new([16]byte), (*pace).set, p)
}

// usage describes the memory of this process, in bytes.
type usage struct {
	live     int64 // objects that survived the last collection
	overhead int64 // what the Go runtime needs besides objects: stacks, tables and unused parts of spans
	runtime  int64 // all that counts against the soft limit, with garbage and free pages
	outside  int64 // resident memory outside the Go runtime: the executable and the shards' off-heap tensors
}

func readUsage() usage {
	s := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/free:bytes"}, {Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(s)
	bytes := func(i int) int64 { return int64(s[i].Value.Uint64()) }
	u := usage{live: bytes(0), runtime: bytes(1) - bytes(2)}
	u.overhead = u.runtime - bytes(3) - bytes(4)
	if b, err := os.ReadFile("/proc/self/statm"); err == nil { // only Linux has it
		var size, resident int64
		if _, err := fmt.Sscan(string(b), &size, &resident); err == nil {
			u.outside = max(0, resident*int64(os.Getpagesize())-u.runtime)
		}
	}
	return u
}

// limit returns the runtime's soft limit for a process that may use capacity bytes, or any amount if capacity is 0. It
// always leaves room for some garbage, because the collector would otherwise run without pause.
//
// paced is true if [percentFor] sets the GC percentage. The limit then also caps the garbage, because a busy process
// may update the percentage late. A high percentage, chosen when the heap was small, would let a large heap multiply.
// The cap is never below the memory that the runtime already holds, because getting released pages back is slow.
func (u usage) limit(capacity int64, paced bool) int64 {
	needed, most := u.live+u.overhead, int64(math.MaxInt64/2)
	if paced {
		most = max(u.runtime, needed+2*max(garbageBytes, u.live*garbagePercent/100))
	}
	if capacity > 0 {
		most = min(most, capacity/100*usablePercent-u.outside)
	}
	return max(most, needed+max(leastGarbage, u.live/10))
}

// percentFor returns the GOGC value for a heap with the given number of live bytes.
func percentFor(live uint64) int {
	return max(garbagePercent, int(100*garbageBytes/max(live, smallHeap)))
}

// Memory returns the number of bytes that this process may use, or 0 if unknown. That is the machine's memory, or the
// limit of the container or service manager if that is lower.
func Memory() int64 { return leastLimit(memlimit.FromSystem, memlimit.FromCgroup) }

// leastLimit returns the lowest limit that a provider knows, or 0.
func leastLimit(providers ...memlimit.Provider) (least int64) {
	for _, provider := range providers {
		if n, err := provider(); err == nil && int64(n) > 0 && (least == 0 || int64(n) < least) {
			least = int64(n)
		}
	}
	return least
}
