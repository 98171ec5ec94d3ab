package place

import (
	"strings"
	"testing"
)

// Stories of servers that are not equal.
func TestFit(t *testing.T) {
	has := func(shards string) func(int) bool {
		return func(k int) bool { return strings.ContainsRune(shards, rune('0'+k)) }
	}
	for _, c := range []struct {
		story, prev string
		most        int
		nodes       []Node
		want        string
	}{
		{"the shards of a lost server go to their copies", "aabbcc", 3, []Node{{"a", 6, has("5")}, {"b", 6, has("4")}}, "aabbba"},
		{"also the other way round", "aabbcc", 3, []Node{{"a", 6, has("4")}, {"b", 6, has("5")}}, "aabbab"},
		{"but not all to one", "aabbcc", 3, []Node{{"a", 6, has("45")}, {"b", 6, nil}}, "aabbab"},
		{"a small server takes what fits", "aabbcc", 3, []Node{{"a", 2, has("45")}, {"b", 6, nil}}, "aabbbb"},
		{"too little room", "aabbcc", 3, []Node{{"a", 2, nil}, {"b", 3, nil}}, ""},
		{"a new server gets its share", "aaabbb", 3, []Node{{"a", 6, nil}, {"b", 6, nil}, {"c", 6, nil}}, "aacbbc"},
		{"unless the job has enough", "aaabbb", 2, []Node{{"a", 6, nil}, {"b", 6, nil}, {"c", 6, has("012345")}}, "aaabbb"},
		{"the spare with the copies steps in", "aaabbb", 2, []Node{{"a", 6, nil}, {"c", 6, has("3")}, {"d", 6, has("45")}}, "aaaddd"},
		{"or the one with room", "aaabbb", 2, []Node{{"a", 3, nil}, {"c", 3, nil}, {"d", 1, has("345")}}, "aaaccc"},
	} {
		prev := strings.Split(c.prev, "")
		if got := strings.Join(Fit("j", 6, Choose("j", c.most, 6, c.nodes, prev), prev), ""); got != c.want {
			t.Errorf("%s: %s, want %s", c.story, got, c.want)
		}
	}
}
