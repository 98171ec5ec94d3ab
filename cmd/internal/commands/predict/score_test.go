package predict

import (
	"strings"
	"testing"

	"tributary/internal/builtin/dataset"
)

// Rows of unknown classes count as wrong and are named, and rare classes get their own figures.
func TestScore(t *testing.T) {
	names := []string{"buy", "rent"}
	for _, c := range []struct {
		name string
		rows string // r and b are rows of those classes that are right, R and B wrong; l has another class; - has no label
		want string
	}{
		{"even", "rrbbB-", "accuracy 80.00 % (4 of 5 rows with a label)\n"},
		{"no labels", "--", ""},
		{"unknown", "rrbbll", "accuracy 66.67 % (4 of 6 rows with a label)\n2 rows are of classes that training did not have, and count as wrong: lease (2)\n"},
		{"rare", "rrrrrrrrrB", "accuracy 90.00 % (9 of 10 rows with a label)\n  buy   0.00 %    (0 of 1)\n  rent  100.00 %  (9 of 9)\n"},
	} {
		var s score
		for _, r := range c.rows {
			switch r {
			case 'r', 'R':
				s.add(dataset.Row{Class: 1, Label: "rent"}, map[rune]int{'r': 1}[r])
			case 'b', 'B':
				s.add(dataset.Row{Class: 0, Label: "buy"}, map[rune]int{'B': 1}[r])
			case 'l':
				s.add(dataset.Row{Class: -1, Label: "lease"}, 0)
			default:
				s.add(dataset.Row{Class: -1}, 0)
			}
		}
		var out strings.Builder
		if s.print(&out, names); out.String() != c.want {
			t.Errorf("%s: %q\nwant %q", c.name, out.String(), c.want)
		}
	}
}
