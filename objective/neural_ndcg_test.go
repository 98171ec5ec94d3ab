package objective

import (
	"fmt"
	"hash/crc32"
	"strings"
	"testing"

	"tributary/internal/base/rng"
)

// longLists returns neural_ndcg with a batch of lists of the given lengths.
func longLists(t *testing.T, spread float64, lengths ...int) *Loss {
	l, err := New(Config{Rule: "neural_ndcg"})
	if err != nil {
		t.Fatal(err)
	}
	var scores, relevance, list []float64
	for id, n := range lengths {
		for range n {
			i := uint64(len(list))
			scores, relevance, list = append(scores, spread*rng.Key(1).Float64(i)), append(relevance, float64(i%3)), append(list, float64(id))
		}
	}
	l.Begin(nil)
	l.Column("scores", len(list), 1, scores)
	l.Column("relevance", len(list), 1, relevance)
	l.Column("list", len(list), 1, list)
	return l
}

// The checksums are those of commit 2a5541f5, which kept all rounds and took 330 MB. The first batch stops early.
func TestLongListsAreRecomputedWithTheSameResult(t *testing.T) {
	for spread, want := range map[float64]uint32{1e-3: 3605630961, 5: 2711366592} {
		l := longLists(t, spread, 30, 200, 170)
		l.Batch().Tape().Limit(200 * 200 * listBytes)
		value, grads := l.Take("scores")
		if got := crc32.ChecksumIEEE(fmt.Appendf(nil, "%.9g %.9g", value, grads[0].Data())); got != want {
			t.Errorf("spread %v: the checksum is %d, want %d", spread, got, want)
		}
	}
}

func TestVeryLongListsGetAWarning(t *testing.T) {
	d, _ := Lookup("neural_ndcg")
	if got := d.Doubt("list", make([]float64, 3000), false); !strings.Contains(got, "3000 rows") || !strings.Contains(got, "9 GB") {
		t.Errorf("got %q", got)
	}
}
