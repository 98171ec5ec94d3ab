package coord

import (
	"fmt"
	"strings"
	"testing"

	"tributary/internal/core/watch"
)

func TestUneven(t *testing.T) {
	for _, c := range []struct {
		loads []int
		slow  string
		want  string
	}{
		{[]int{1, 2, 1, 1, 1, 1, 1}, "w1", "43 % of the speed: 7 workers share 8 ranks, and w1 serves 2"},
		{[]int{2, 1, 1}, "", "33 % of the speed"},
		{[]int{2, 1, 1}, "w2", "w2 is slowing the job down"},
		{[]int{2, 1}, "", "Nothing"},
		{[]int{5, 5, 5, 5, 4, 4, 4}, "", "Nothing"},
		{[]int{1, 1, 0, 0}, "", "Nothing"},
		{nil, "", "Nothing"},
	} {
		s := watch.Status{State: watch.Running}
		for i, n := range c.loads {
			s.Workers = append(s.Workers, watch.Worker{Name: fmt.Sprint("w", i), Alive: true, Ranks: make([]int, n)})
		}
		if c.slow != "" {
			s.Slow = &watch.Slow{Worker: c.slow}
		}
		s.Uneven = (&reporter{core: &core{}}).uneven(&s)
		if got := s.Verdict().Text; !strings.Contains(got, c.want) {
			t.Errorf("ranks per worker %v: the verdict is %q, want %q", c.loads, got, c.want)
		}
	}
}
