package predict

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"tributary/internal/builtin/dataset"
)

// score counts a model's correct predictions on rows that have a label.
type score struct {
	all     tally
	classes map[int]*tally
	unknown map[string]int // row count of each label that the training data lacked; these rows count as wrong
}

type tally struct{ rows, right int }

// maxUnknown limits the number of labels that score.unknown records.
const maxUnknown = 1000

func (s *score) add(row dataset.Row, class int) {
	if row.Label == "" {
		return
	}
	s.all.add(row.Class == class)
	if row.Class < 0 {
		if s.unknown == nil {
			s.unknown = map[string]int{}
		}
		if _, ok := s.unknown[row.Label]; ok || len(s.unknown) < maxUnknown {
			s.unknown[row.Label]++
		}
		return
	}
	if s.classes == nil {
		s.classes = map[int]*tally{}
	}
	if s.classes[row.Class] == nil {
		s.classes[row.Class] = &tally{}
	}
	s.classes[row.Class].add(row.Class == class)
}

func (t *tally) add(right bool) {
	t.rows++
	if right {
		t.right++
	}
}

func (t *tally) percent() float64 { return 100 * float64(t.right) / float64(t.rows) }

// rare reports whether some class has fewer than half the rows of an average class. The overall accuracy then says
// little about that class.
func (s *score) rare() bool {
	for _, t := range s.classes {
		if 2*t.rows*len(s.classes) < s.all.rows {
			return true
		}
	}
	return false
}

func (s *score) print(w io.Writer, names []string) {
	if s.all.rows == 0 {
		return
	}
	fmt.Fprintf(w, "accuracy %.2f %% (%d of %d rows with a label)\n", s.all.percent(), s.all.right, s.all.rows)
	if s.rare() {
		t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
		for _, c := range slices.Sorted(maps.Keys(s.classes)) {
			x := s.classes[c]
			fmt.Fprintf(t, "  %s\t%.2f %%\t(%d of %d)\n", dataset.Printable(names[c]), x.percent(), x.right, x.rows)
		}
		_ = t.Flush() // It writes to standard error, where a failure cannot be reported.
	}
	if len(s.unknown) > 0 {
		rows, list := 0, []string(nil)
		for _, name := range slices.Sorted(maps.Keys(s.unknown)) {
			rows += s.unknown[name]
			if len(list) < shownClasses {
				list = append(list, fmt.Sprintf("%s (%d)", dataset.Printable(name), s.unknown[name]))
			}
		}
		fmt.Fprintf(w, "%d rows are of classes that training did not have, and count as wrong: %s\n", rows, strings.Join(list, ", "))
	}
}
