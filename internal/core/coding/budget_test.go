package coding

import (
	"runtime"
	"testing"
	"time"
)

func TestBudget(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	var b Budget
	at := func(ms int) time.Time { return time.Unix(1e9, 0).Add(time.Duration(ms) * time.Millisecond) }
	if b.Waited(at(0), at(100), 4*coreRate/10) || b.Allows() {
		t.Error("a link that outruns the cores earns time")
	}
	for range 31 {
		b.Waited(at(0), at(100), 1000)
	}
	b.Waited(at(50), at(150), 1000)
	if b.left != 300*time.Millisecond {
		t.Errorf("simultaneous waits for 150 ms earn %v on four cores", b.left)
	}
	b.Spend(500 * time.Millisecond)
	if b.Waited(at(200), at(300), 1000); b.Allows() {
		t.Error("a debt is forgotten")
	}
	if b.Waited(at(300), at(100_000), 1000); b.left != 2*mostSaved {
		t.Errorf("%v are saved up", b.left)
	}
}
