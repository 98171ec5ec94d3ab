package dataset

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"tributary/internal/base/rng"
)

// The side columns of ranking data.
const (
	listColumn      = "list"
	relevanceColumn = "relevance"
)

// listsIn returns the side column of a data frame that groups its rows into lists or auctions, or "" if there is none.
func (s *Source) listsIn() string {
	for _, name := range []string{listColumn, "auction"} {
		if s.Columns[name] != "" {
			return name
		}
	}
	return ""
}

// wholeBy returns the side column whose groups of rows a split must not divide, or "" if rows are split one by one.
func (s *Source) wholeBy() string {
	switch {
	case s.Lists && s.Name == "libsvm":
		return listColumn
	case !s.Rules.SplitsLists:
		return s.listsIn()
	}
	return ""
}

// splitWhole reserves a share of the distinct ids, and at least one, for testing. Examples with the same id stay together.
func splitWhole(ids []float64, share float64, k rng.Key) *Split {
	distinct := slices.Compact(slices.Sorted(slices.Values(ids)))
	order, held := make([]int, len(distinct)), map[float64]bool{}
	k.Perm(order)
	for _, i := range order[:max(1, min(len(order)-1, int(share*float64(len(order))+0.5)))] {
		held[distinct[i]] = true
	}
	s := &Split{}
	for i, id := range ids {
		if held[id] {
			s.Test = append(s.Test, i)
		} else {
			s.Train = append(s.Train, i)
		}
	}
	return s
}

// rankings turns the examples of a libsvm file into ranking data. The qid of a line is its list and the label is its
// relevance. The two classes say whether the label is above the file's lowest.
func rankings(open opener, e encodingChoice, d *Examples, schema *Schema) error {
	list, relevance := Beside{Name: listColumn, Width: 1}, Beside{Name: relevanceColumn, Width: 1}
	numbers := map[string]float64{}
	_, err := eachSparse(open, e, schema.Weighted, func(l *sparseLine) error {
		if l.query == "" {
			return fmt.Errorf("line %d has no qid, which says what list a line belongs to: want lines such as 2 qid:7 1:0.5", l.line)
		}
		if _, known := numbers[l.query]; !known {
			numbers[strings.Clone(l.query)] = float64(len(numbers))
		}
		label, err := strconv.ParseFloat(l.label, 64)
		list.Data, relevance.Data = append(list.Data, numbers[l.query]), append(relevance.Data, max(0, label))
		return err
	})
	if err != nil {
		return err
	}
	if len(list.Data) != d.N {
		return errChanged
	}
	lowest := slices.Min(relevance.Data)
	if lowest == slices.Max(relevance.Data) {
		return errors.New("no label is above 0, so no item is relevant")
	}
	for i, r := range relevance.Data {
		if d.Y[i] = 0; r > lowest {
			d.Y[i] = 1
		}
	}
	schema.Classes, schema.RelevantAbove = []string{"irrelevant", "relevant"}, &lowest
	d.Classes, d.Beside = len(schema.Classes), []Beside{list, relevance}
	return nil
}

// rankedClass returns the name of the class that a relevance label has. It returns other labels unchanged.
func (s *Schema) rankedClass(label string) string {
	relevance, err := strconv.ParseFloat(label, 64)
	switch {
	case s.RelevantAbove == nil || len(s.Classes) != 2 || err != nil:
		return label
	case relevance > *s.RelevantAbove:
		return s.Classes[1]
	}
	return s.Classes[0]
}
