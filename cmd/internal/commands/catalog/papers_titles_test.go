package catalog

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"tributary/internal/test/pagetest"
)

// papersWithoutRows ends docs/research/papers.md.
const papersWithoutRows = `
## Papers that analyse a method

These papers have no row of their own, and their analyses are not repeated here.

| paper | what runs |
| --- | --- |
| *SAM operates far from home: eigenvalue regularization as a dynamical phenomenon* | ` + "`sam`" + ` |
| *Escaping Saddle Points for Effective Generalization on Class-Imbalanced Data* | ` + "`sam`, with `data.balance`" + ` |
| *An SDE for Modeling SAM: Theory and Insights* | ` + "`sam`" + ` |
| *A2C is a special case of PPO* | ` + "`a2c` and `ppo`" + ` |
| *How Does the Task Landscape Affect MAML Performance?* | ` + "`MAML`" + ` |
| *Towards Analyzing and Understanding the Limitations of DPO: A Theoretical Perspective* | ` + "`dpo`" + ` |
| *A Precise Characterization of SGD Stability Using Loss Surface Geometry* | ` + "`tributary curvature`" + ` measures sharpness, but not the paper's coherence |
| *Gradient Descent Monotonically Decreases the Sharpness of Gradient Flow Solutions in Scalar Networks and Beyond* | ` + "`tributary curvature`" + ` measures sharpness at the iterates only |
| *Learning Optimal Advantage from Preferences and Mistaking it for Reward* | nothing |
| *Omnipredictors for Constrained Optimization* | nothing |
| *Fundamental Tradeoffs in Learning with Prior Information* | nothing |
`

// paperTitles holds the titles of testdata/titles.yaml by row, and notes which rows have been asked for.
type paperTitles struct {
	byRow map[string][]string
	used  map[string]bool
}

func readTitles(t *testing.T) paperTitles {
	text, err := os.ReadFile("testdata/titles.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var file yaml.Node // A map would lose the order of a row's titles.
	if err := yaml.Unmarshal(text, &file); err != nil {
		t.Fatal(err)
	}
	titles := paperTitles{map[string][]string{}, map[string]bool{}}
	for pair := range slices.Chunk(file.Content[0].Content, 2) {
		for _, row := range pair[1].Content {
			titles.byRow[row.Value] = append(titles.byRow[row.Value], pair[0].Value)
		}
	}
	return titles
}

var (
	linkedName = regexp.MustCompile("^\\[`(.*)`\\]")
	// findable matches a source that names a year, an arXiv number or a repository.
	findable = regexp.MustCompile(`\b(19|20)\d\d\b|arXiv:\d{4}\.\d{4,5}|\w/\w`)
)

// key returns the name by which the files in testdata refer to the row.
func (r paperRow) key() string {
	if m := linkedName.FindStringSubmatch(r.Name); m != nil {
		return m[1]
	}
	return r.Name
}

// cite returns a row's titles followed by its source, or an error if it lacks either.
func (p paperTitles) cite(kind string, r paperRow) (string, error) {
	key := r.key()
	if p.byRow[kind+"/"+key] != nil {
		key = kind + "/" + key
	}
	titles := p.byRow[key]
	switch {
	case titles == nil || p.used[key]:
		return "", fmt.Errorf("%s: %s has no title of its own: add it to testdata/titles.yaml", kind, key)
	case titles[0] != "" && !findable.MatchString(r.Source):
		return "", fmt.Errorf("%s: %s has the source %q: want authors and a year, an arXiv number or a repository", kind, key, r.Source)
	}
	if p.used[key] = true; titles[0] == "" {
		return "no paper", nil
	}
	// Some registered sources have the title, or its beginning, between authors and venue.
	source := r.Source
	for _, title := range titles {
		for _, part := range strings.Split(source, ", ") {
			if short := strings.Trim(part, `"`); strings.Contains(short, " ") && strings.HasPrefix(title, short) {
				source = strings.Replace(source, part+", ", "", 1)
			}
		}
	}
	return "*" + strings.Join(titles, "*; *") + "* (" + pagetest.Escape(source) + ")", nil
}

// unused returns the rows that have a title, but were not asked for.
func (p paperTitles) unused() (rows []string) {
	for row := range p.byRow {
		if !p.used[row] {
			rows = append(rows, row)
		}
	}
	return rows
}

func TestEveryRowNeedsTitleAndSource(t *testing.T) {
	titles := paperTitles{map[string][]string{"a": {"On A: a Study"}, "stray": {"B"}}, map[string]bool{}}
	for _, r := range []paperRow{{Name: "b", Source: "Ng, 2020"}, {Name: "a"}, {Name: "a", Source: "AC-Band"}} {
		if _, err := titles.cite("loss", r); err == nil {
			t.Errorf("%+v was accepted", r)
		}
	}
	if got, err := titles.cite("loss", paperRow{Name: "[`a`](a.md)", Source: "Ng, On A, 2020"}); got != "*On A: a Study* (Ng, 2020)" {
		t.Errorf("got %q, %v", got, err)
	}
	if got := titles.unused(); !slices.Equal(got, []string{"stray"}) {
		t.Errorf("unused: %q", got)
	}
}
