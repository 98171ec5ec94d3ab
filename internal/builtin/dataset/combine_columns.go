package dataset

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

// columnGroup holds the sites' descriptions of one column. The first gives the combined column its name and its place.
type columnGroup []siteColumn

func (g columnGroup) where(keep func(siteColumn) bool) columnGroup {
	return slices.DeleteFunc(slices.Clone(g), func(c siteColumn) bool { return !keep(c) })
}

func (g columnGroup) withValues() columnGroup {
	return g.where(func(c siteColumn) bool { return !c.isEmpty() })
}

// paths lists the files of the sites.
func (g columnGroup) paths() string {
	var paths []string
	for _, c := range g {
		paths = append(paths, c.site.Path)
	}
	slices.Sort(paths)
	return list(paths, 8)
}

// absentFrom lists the files of the sites that lack the column.
func (g columnGroup) absentFrom(sites []*SiteSchema) string {
	var others columnGroup
	for _, s := range sites {
		if !slices.ContainsFunc(g, func(c siteColumn) bool { return c.site == s }) {
			others = append(others, siteColumn{site: s})
		}
	}
	return others.paths()
}

// counts returns the counts of the combined column, with which the result can be combined with further sites.
func (g columnGroup) counts() columnCounts {
	used := g.withValues()
	out := columnCounts{Name: g[0].Name, At: g[0].At, Empty: len(used) == 0, Declared: used.declared()}
	for i, c := range used {
		out.Values += c.counts.Values
		out.Text = out.Text || c.counts.Text
		if out.Marks != marksAmbiguous {
			out.Marks = cmp.Or(c.counts.Marks, out.Marks)
		}
		if x := c.counts.Constant; i == 0 {
			out.Constant = x
		} else if x == nil || out.Constant != nil && *x != *out.Constant {
			out.Constant = nil
		}
	}
	return out
}

// label combines the label. It returns no classes for a regression.
func (g columnGroup) label() (out Column, classes []string, err error) {
	out = Column{Name: g[0].Name, At: g[0].At}
	numbers := g.where(func(c siteColumn) bool { return c.site.Schema.Regression })
	named := g.where(func(c siteColumn) bool { return !c.site.Schema.Regression })
	if len(numbers) > 0 && len(named) > 0 {
		return out, nil, fmt.Errorf("the label, %s, is a number in %s, and has classes in %s: write all schemas with --regression, or for classes with --words %q",
			out.title(), numbers.paths(), named.paths(), out.pattern())
	}
	if out.Written, err = g.notation(); err != nil {
		return out, nil, err
	}
	if len(numbers) > 0 {
		g.spread(&out)
		out.Scale = cmp.Or(out.Scale, 1)
		return out, nil, g.checkKinds()
	}
	plain, seen := out.numerals(numerals{}), map[string]bool{}
	classesOf := func(c siteColumn) []string { return c.site.Schema.Classes }
	if err := g.checkSpellings(classesOf); err != nil {
		return out, nil, err
	}
	out.Alike = g.alike()
	for _, class := range g.words(classesOf) {
		seen[class] = true
	}
	if len(seen) > maxClasses {
		return out, nil, fmt.Errorf("the label, %s, has more than %d classes in %s together: write all schemas with --regression, or with another --label",
			out.title(), maxClasses, g.paths())
	}
	return out, sortLabels(seen, &plain), g.checkText(classesOf, func(word string) bool { return isMissing(word) || plain.label(word) != word })
}

// feature combines a column that has values at some site.
func (g columnGroup) feature() (out Column, err error) {
	out = Column{Name: g[0].Name, At: g[0].At}
	used := g.withValues()
	if err := cmp.Or(used.checkKinds(), g.checkMissing()); err != nil {
		return out, err
	}
	if used[0].Levels == nil {
		used.spread(&out)
		out.Mean = []float32{float32(used.mean(out.Base))}
		if !g[0].site.Schema.Standardized {
			out.Center, out.Scale = 0, 0
		}
		out.Written, err = used.notation()
		return out, err
	}
	levelsOf := func(c siteColumn) []string { return c.Levels }
	if out.Levels = used.words(levelsOf); len(out.Levels) > maxLevels {
		return out, fmt.Errorf("%s has %d different words in %s together, more than %d: write all schemas with --ignore %q",
			out.title(), len(out.Levels), used.paths(), maxLevels, out.pattern())
	}
	out.Alike, out.Mean = used.alike(), used.shares(out.Levels)
	return out, cmp.Or(used.checkText(levelsOf, isMissing), used.checkSpellings(levelsOf))
}

// kind says what the column holds. Sites must agree on that.
func (c siteColumn) kind() string {
	switch n := c.numerals(numerals{}); {
	case c.Levels != nil:
		return "words"
	case n.Date == timesOfDay:
		return "times of day"
	case n.Date != "":
		return "dates"
	case n.Unit != "":
		return "numbers in " + n.Unit
	}
	return "plain numbers"
}

func (g columnGroup) checkKinds() error {
	a := g[0]
	i := slices.IndexFunc(g, func(c siteColumn) bool { return c.kind() != a.kind() })
	if i < 0 {
		return nil
	}
	b := g[i]
	advice := fmt.Sprintf("write it alike in all files, or write all schemas with --ignore %q", a.pattern())
	if a.At == a.site.Schema.Label.At {
		advice = "write it alike in all files"
	} else if words := nonNumbers(slices.Concat(a.Levels, b.Levels)); len(words) > 0 {
		advice = fmt.Sprintf("write it alike in all files, by replacing %s; or, if every value is a category of its own, write all schemas with --words %q",
			firstWords(words), a.pattern())
	} else if a.Levels != nil || b.Levels != nil {
		advice = fmt.Sprintf("write all schemas with --words %q, or none of them", a.pattern())
	}
	like := func(c siteColumn) string {
		return g.where(func(other siteColumn) bool { return other.kind() == c.kind() }).paths()
	}
	return fmt.Errorf("%s holds %s in %s, and %s in %s: %s", a.title(), a.kind(), like(a), b.kind(), like(b), advice)
}

// nonNumbers returns the words that are no numbers, with a decimal point or with a decimal comma.
func nonNumbers(words []string) []string {
	point, comma := numerals{}, numerals{Notation: Notation{Comma: true}}
	return slices.DeleteFunc(slices.Clone(words), func(word string) bool {
		_, withPoint := point.parse(word, 64)
		_, withComma := comma.parse(word, 64)
		return withPoint || withComma
	})
}

// firstWords lists the first few words in quotes.
func firstWords(words []string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = fmt.Sprintf("%.40q", word)
	}
	return list(quoted, 3)
}

// checkMissing returns an error if one site leaves out rows with missing cells, and a site counts such rows.
func (g columnGroup) checkMissing() error {
	drop := g.where(func(c siteColumn) bool { return c.site.counts.Drop })
	keep := g.where(func(c siteColumn) bool { return c.counts.Values < c.site.counts.Rows })
	if len(drop) == 0 || len(keep) == 0 {
		return nil
	}
	return fmt.Errorf("%s lacks cells in the rows of %s, and --missing drop leaves out such rows in %s: write all schemas with --missing mean, or with --ignore %q",
		g[0].title(), keep.paths(), drop.paths(), g[0].pattern())
}

// checkText returns an error if only some sites declare the column as words, and they have a word that the others
// would read as something else.
func (g columnGroup) checkText(wordsOf func(siteColumn) []string, readOtherwise func(word string) bool) error {
	others := g.where(func(c siteColumn) bool { return !c.counts.Text })
	for _, c := range g {
		if i := slices.IndexFunc(wordsOf(c), readOtherwise); i >= 0 && c.counts.Text && len(others) > 0 {
			return fmt.Errorf("in %s, %.40q is a word in %s, and would be none in %s: write all schemas with --words %q",
				c.title(), wordsOf(c)[i], c.site.Path, others.paths(), c.pattern())
		}
	}
	return nil
}

// constant returns the only value of a numeric column with all its digits, and reports whether that is known.
func (c siteColumn) constant() (float64, bool) {
	if x := c.counts.Constant; x != nil && c.Base == 0 && c.Min == c.Max && float32(*x) == c.Min {
		return *x, true
	}
	return 0, false
}

// origin returns the distance from base to the point from which the site's numbers count. Beside a base, it also
// restores the digits that a float32 has cut from a constant.
func (c siteColumn) origin(base float64) float64 {
	if x, ok := c.constant(); ok && base != 0 {
		return x - base - float64(c.Min)
	}
	return c.Base - base
}

// counted returns the sites that have a value in a row that they use.
func (g columnGroup) counted() columnGroup {
	return g.where(func(c siteColumn) bool { return c.counts.Values > 0 })
}

// base returns the [Column.Base] of the pooled numbers.
func (g columnGroup) base() float64 {
	all := emptyRange()
	for _, c := range g.counted() {
		if x, ok := c.constant(); ok {
			all.spread(x)
			continue
		}
		if c.Base == 0 && c.Min == c.Max {
			return 0 // The site's value is rounded, so a tiny distance to the others would mean nothing.
		}
		all.spread(c.Base + float64(c.Min))
		all.spread(c.Base + float64(c.Max))
		all.coarse = all.coarse || c.Base != 0
	}
	return all.base()
}

// spread sets the base, the range, the centre and the scale of the pooled numbers.
func (g columnGroup) spread(out *Column) {
	out.Base = g.base()
	all, lo, hi := moments{}, math.Inf(1), math.Inf(-1)
	for _, c := range g.counted() {
		origin, n, deviation := c.origin(out.Base), float64(c.counts.Values), c.Scale
		if c.Min == c.Max {
			deviation = 0 // A constant label has the scale 1.
		}
		lo, hi = min(lo, origin+float64(c.Min)), max(hi, origin+float64(c.Max))
		all.merge(moments{n: n, mean: origin + c.Center, squares: n * deviation * deviation})
	}
	if all.n == 0 {
		return
	}
	out.Min, out.Max, out.Center = float32(lo), float32(hi), all.mean
	if out.Min < out.Max {
		out.Scale = all.deviation()
	}
}

// mean returns the mean of the pooled numbers, less base.
func (g columnGroup) mean(base float64) float64 {
	var all moments
	for _, c := range g.counted() {
		all.merge(moments{n: float64(c.counts.Values), mean: c.origin(base) + float64(c.Mean[0])})
	}
	return all.mean
}

// notation returns a notation by which every site reads its numbers or dates rightly, or nil for the plain one. A site
// whose file proves another notation follows its file.
func (g columnGroup) notation() (*Notation, error) {
	deciding := g.where(func(c siteColumn) bool { return c.counts.Marks == marksAmbiguous })
	for _, c := range deciding {
		if a := deciding[0]; c.marks() != a.marks() {
			return nil, fmt.Errorf("%s has numbers such as 1.400 or 1,400, which %s and %s read differently: write both schemas with the same --decimal, "+
				"or save the files without separators between thousands", c.title(), a.site.Path, c.site.Path)
		}
	}
	if len(deciding) == 0 {
		deciding = g.where(func(c siteColumn) bool { return c.counts.Marks != "" })
	}
	if len(deciding) == 0 {
		deciding = g
	}
	out := deciding[0].marks()
	for _, c := range deciding {
		if n := c.marks(); n.Comma != out.Comma || n.Group != "" && out.Group != "" && n.Group != out.Group {
			out = Notation{}
			break
		}
		out.Group = cmp.Or(out.Group, c.marks().Group)
	}
	out.Unit, out.Date = g[0].numerals(numerals{}).Unit, g.dateOrder()
	if out == (Notation{}) {
		return nil, nil
	}
	return &out, nil
}

// marks returns the column's decimal mark and its separator between thousands.
func (c siteColumn) marks() Notation {
	n := c.numerals(numerals{})
	return Notation{Comma: n.Comma, Group: n.Group}
}

// dateOrder returns the order of day and month that the sites have. If they have both, dates must be unambiguous.
func (g columnGroup) dateOrder() string {
	orders := map[string]bool{}
	for _, c := range g {
		orders[c.numerals(numerals{}).Date] = true
	}
	switch {
	case orders[datesDayFirst] && orders[datesMonthFirst]:
		return datesUnambiguous
	case orders[datesDayFirst]:
		return datesDayFirst
	case orders[datesMonthFirst]:
		return datesMonthFirst
	}
	return g[0].numerals(numerals{}).Date
}
