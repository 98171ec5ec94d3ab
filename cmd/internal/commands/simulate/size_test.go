package simulate

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/local/rundir"
	"tributary/measure"
)

// The high default rate of nodes needs its limit if the columns are nearly collinear.
func TestDefaultRateOfNodesLearnsCollinearColumns(t *testing.T) {
	t.Chdir(t.TempDir())
	var b strings.Builder
	r := rand.New(rand.NewPCG(1, 2))
	for range 700 {
		x := r.NormFloat64()
		for range 40 {
			fmt.Fprintf(&b, "%.3f,", x+0.1*r.NormFloat64())
		}
		fmt.Fprintf(&b, "%c\n", 'a'+int(min(2, 1.5*x*x)))
	}
	if err := os.WriteFile("my.csv", []byte(b.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	accuracy := func(dir string, sets ...string) float64 {
		sets = append(sets, "decentralized.rule=dsgd")
		c := &Cmd{Flags: jobflags.Flags{Data: "my.csv", Set: sets}, Dir: dir, Seeds: 1, Plain: true}
		if err := c.Run(t.Context()); err != nil {
			t.Log(err)
			return 0
		}
		summary := rundir.ReadSummary(dir)
		x, _ := measure.Find(summary.AllMeasures(), "accuracy")
		return x
	}
	if limited, plain := accuracy("limited"), accuracy("plain", "decentralized.local.lr=100", "decentralized.local.polyak=false"); limited < 0.9 || plain > 0.8 {
		t.Errorf("the accuracy is %v with the limit, and %v without", limited, plain)
	}
}
