package bubble

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
)

// Under the race detector, this test crashes if it calls synctest.Test directly.
func TestExpiredTimers(t *testing.T) {
	procs := runtime.GOMAXPROCS(0)
	Test(t, func(*testing.T) {
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				for range 20000 {
					<-time.After(0)
				}
			})
		}
		wg.Wait()
	})
	if now := runtime.GOMAXPROCS(0); now != procs {
		t.Errorf("GOMAXPROCS is %d after the test, want %d", now, procs)
	}
}

func TestAllBubblesUseThisPackage(t *testing.T) {
	err := filepath.WalkDir("../..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || filepath.Base(filepath.Dir(path)) == "bubble" {
			return err
		}
		text, err := os.ReadFile(path)
		if bytes.Contains(text, []byte("synctest.Test")) {
			t.Errorf("%s calls synctest.Test, which can crash under the race detector: call Test of tributary/internal/bubble", path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
