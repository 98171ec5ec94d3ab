package dataset

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"tributary/optim"
)

// Every field that names a column falls back to another letter case if no column has exactly that name.

// caseless returns the form of a name that all its spellings in other letter cases share.
func caseless(name string) string { return strings.ToLower(strings.ToUpper(fold(name))) }

// findColumn returns the index of name in names, or -1. It fails if only the letter case could decide between two.
func findColumn(names []string, name string) (int, error) {
	if name == "" {
		return -1, nil
	}
	if i := slices.Index(names, name); i >= 0 {
		return i, nil
	}
	want := caseless(name)
	found, err := matchCaseless(names, name, func(other string) bool { return other == want })
	return slices.Index(found, true), err
}

// matchCaseless marks the names whose caseless form matches. It fails if two of them have the same form. given is the
// user's name or pattern.
func matchCaseless(names []string, given string, matches func(caseless string) bool) ([]bool, error) {
	found, earlier := make([]bool, len(names)), map[string]string{}
	for i, name := range names {
		form := caseless(name)
		if found[i] = matches(form); !found[i] {
			continue
		}
		if other, twice := earlier[form]; twice {
			return nil, fmt.Errorf("%q fits both %q and %q: write it as the file does", given, other, name)
		}
		earlier[form] = name
	}
	return found, nil
}

// matchColumns marks the names that a pattern matches.
func matchColumns(names []string, pattern string) ([]bool, error) {
	found := make([]bool, len(names))
	for i, name := range names {
		found[i] = optim.Match(pattern, name)
	}
	if slices.Contains(found, true) {
		return found, nil
	}
	want := caseless(pattern)
	return matchCaseless(names, pattern, func(other string) bool { return optim.Match(want, other) })
}

// matching marks the columns that the patterns of a field name.
func (v *survey) matching(field string, patterns []string) ([]bool, error) {
	out := make([]bool, len(v.columns))
	names := v.titles()
	for _, p := range patterns {
		found, err := matchColumns(names, p)
		if err != nil {
			return out, fmt.Errorf("%s: %w", field, err)
		}
		if !slices.Contains(found, true) {
			return out, fmt.Errorf("%s: %q matches no column (* stands for any characters, ? for one); there are %s", field, p, list(names, 100))
		}
		for i := range out {
			out[i] = out[i] || found[i]
		}
	}
	return out, nil
}

// markColumns marks the columns that data.numbers and data.alike name.
func (s *Source) markColumns(v *survey) error {
	amounts, errAmounts := v.matching("data.numbers", s.Numbers)
	alike, errAlike := v.matching("data.alike", s.Alike)
	for i := range v.columns {
		v.columns[i].amounts, v.columns[i].alike = amounts[i], alike[i]
	}
	return cmp.Or(errAmounts, errAlike)
}

// columnSetting returns the assignment that adds a column to a list of the section data, as it is typed after --set.
func columnSetting(field string, listed []string, title string) string {
	if len(listed) == 0 && bareWord.MatchString(title) {
		return "data." + field + "=" + title
	}
	return "'data." + field + "=" + yamlList(append(slices.Clone(listed), title)) + "'"
}

// sideColumn returns the index of the column that a field names. That column must not be the label.
func (v *survey) sideColumn(field, name string) (int, error) {
	at, err := findColumn(v.titles(), name)
	if err != nil {
		return -1, fmt.Errorf("%s: %w", field, err)
	}
	if at < 0 || at == v.label {
		return -1, fmt.Errorf("%s: want a column other than the label, got %q; there are %s", field, name, list(v.titles(), 100))
	}
	return at, nil
}

// owner returns the index of the column that data.client names, or -1.
func (s *Source) owner(v *survey) (int, error) {
	if s.Client == "" {
		return -1, nil
	}
	return v.sideColumn("data.client", s.Client)
}

// list joins the first names for a message: at most the given number, and no more than fit in a few lines.
func list(names []string, most int) string {
	const maxName, maxList = 80, 300 // characters
	var shown []string
	for length := 0; len(shown) < min(len(names), most) && length < maxList; {
		name := []rune(names[len(shown)])
		if len(name) > maxName {
			name = append(name[:maxName], '…')
		}
		shown = append(shown, string(name))
		length += len(name) + len(", ")
	}
	if more := len(names) - len(shown); more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(shown, ", "), more)
	}
	return strings.Join(shown, ", ")
}
