package dataset

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
)

// CombineSchemas returns the schema that the pooled rows of the sites would have, apart from rounding. Columns are
// matched by name, and the order of the sites does not matter. If the sites read their files differently, the error
// has a line for each difference.
func CombineSchemas(sites ...*SiteSchema) (*SiteSchema, error) {
	combined, err := combine(sites)
	if err != nil {
		return nil, printableLines(err)
	}
	return combined, nil
}

// printableLines makes each of the joined errors printable.
func printableLines(err error) error {
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return printableError{err}
	}
	var lines []error
	for _, line := range joined.Unwrap() {
		lines = append(lines, printableLines(line))
	}
	return errors.Join(lines...)
}

func combine(sites []*SiteSchema) (*SiteSchema, error) {
	sites, err := inFixedOrder(sites)
	if err == nil {
		err = checkSettings(sites)
	}
	if err != nil {
		return nil, err
	}
	labels, features, err := matchSites(sites)
	if err != nil {
		return nil, err
	}
	first := sites[0].Schema
	schema := &Schema{Format: "csv", Header: first.Header, Cells: first.Cells, Filled: true,
		Standardized: first.Standardized, Regression: first.Regression}
	counts := &siteCounts{Columns: []columnCounts{labels.counts()}}
	for _, s := range sites {
		schema.Reading = max(schema.Reading, s.Schema.Reading)
		counts.Rows += s.counts.Rows
		counts.Sites += max(1, s.counts.Sites)
		counts.Drop = counts.Drop || s.counts.Drop
	}
	schema.Separator = separatorOf(sites)
	schema.Label, schema.Classes, err = labels.label()
	errs := []error{err}
	for _, group := range features {
		counts.Columns = append(counts.Columns, group.counts())
		if len(group.withValues()) == 0 {
			continue
		}
		column, err := group.feature()
		schema.Columns, errs = append(schema.Columns, column), append(errs, err)
	}
	counts.sort()
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return &SiteSchema{Schema: schema, Warnings: combiningWarnings(sites, labels, features), counts: counts}, nil
}

// separatorOf returns the separator of a site that depends on the schema's notation, or "" if there is none. The
// separator then does not speak against that notation.
func separatorOf(sites []*SiteSchema) string {
	for _, s := range sites {
		if slices.ContainsFunc(s.counts.Columns, func(c columnCounts) bool { return c.Marks == marksAmbiguous }) {
			return s.Schema.Separator
		}
	}
	return ""
}

// inFixedOrder checks the sites, and sorts them by their content. The sums over them then have one order.
func inFixedOrder(sites []*SiteSchema) ([]*SiteSchema, error) {
	if len(sites) == 0 {
		return nil, errors.New("there are no schemas to combine")
	}
	var errs []error
	content := map[*SiteSchema][]byte{}
	for _, s := range sites {
		text, err := json.Marshal(s)
		content[s], errs = text, append(errs, err, s.check())
	}
	sorted := slices.Clone(sites)
	slices.SortStableFunc(sorted, func(a, b *SiteSchema) int { return bytes.Compare(content[a], content[b]) })
	return sorted, errors.Join(errs...)
}

// checkSettings returns an error if the sites differ in what applies to a whole file.
func checkSettings(sites []*SiteSchema) error {
	a := sites[0]
	for _, b := range sites[1:] {
		switch x, y := a.Schema, b.Schema; {
		case x.Standardized != y.Standardized:
			return fmt.Errorf("%s and %s scale numbers differently: write all schemas with the same --scaling, or without it", a.Path, b.Path)
		case x.Reading != y.Reading && (x.Rules().UntypedSheets || y.Rules().UntypedSheets):
			if y.Reading < x.Reading {
				a, b = b, a
			}
			return fmt.Errorf("unlike %s, %s follows the rules for tables of an early release: %s", b.Path, a.Path, a.writeAgain())
		case x.Header != y.Header:
			return fmt.Errorf("only one of %s and %s describes a file with a header: give all files the same names of columns", a.Path, b.Path)
		case !x.Header && x.Cells != y.Cells:
			return fmt.Errorf("%s describes %d columns without names, and %s %d: give all files a header", a.Path, x.Cells, b.Path, y.Cells)
		case caseless(x.Label.key()) != caseless(y.Label.key()):
			return fmt.Errorf("the label is %s in %s, and %s in %s: give it one name in all files, and write all schemas with the same --label",
				x.Label.title(), a.Path, y.Label.title(), b.Path)
		}
	}
	return nil
}

// matchSites finds each column at all sites. The features are in the order of the first site's file.
func matchSites(sites []*SiteSchema) (labels columnGroup, features []columnGroup, err error) {
	for _, s := range sites {
		columns := s.columns()
		labels = append(labels, columns[0])
		features = addSite(features, columns[1:])
	}
	var errs []error
	for _, group := range features {
		if used := group.withValues(); len(used) > 0 && len(group) < len(sites) {
			errs = append(errs, fmt.Errorf("%s is a feature in %s, and not in %s: give it one name in all files, or write the former with --ignore %q",
				used[0].title(), used.paths(), group.absentFrom(sites), used[0].pattern()))
		}
	}
	features = slices.DeleteFunc(features, func(group columnGroup) bool { return len(group) < len(sites) })
	slices.SortStableFunc(features, func(a, b columnGroup) int { return a[0].At - b[0].At })
	return labels, features, errors.Join(errs...)
}

// addSite adds each column of one site to the group of its name, or to a new group. As when a site reads its file,
// capitals do not count unless they tell two columns apart.
func addSite(groups []columnGroup, columns []siteColumn) []columnGroup {
	for _, form := range []func(string) string{fold, caseless} {
		open := map[string][]int{} // The groups that still lack this site.
		for i, group := range groups {
			if len(columns) > 0 && group[len(group)-1].site != columns[0].site {
				open[form(group[0].key())] = append(open[form(group[0].key())], i)
			}
		}
		named := map[string]int{}
		for _, c := range columns {
			named[form(c.key())]++
		}
		var unmatched []siteColumn
		for _, c := range columns {
			if name := form(c.key()); len(open[name]) == 1 && named[name] == 1 {
				groups[open[name][0]] = append(groups[open[name][0]], c)
			} else {
				unmatched = append(unmatched, c)
			}
		}
		columns = unmatched
	}
	for _, c := range columns {
		groups = append(groups, columnGroup{c})
	}
	return groups
}

// pattern returns the name by which settings such as data.ignore find the column.
func (c *Column) pattern() string {
	if c.Name != "" {
		return c.Name
	}
	return c.title()
}
