package predict

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"tributary/internal/builtin/dataset"
)

// Package dataset gives its advice in the fields of a job, such as data.ignore. The command `data` has flags in their
// place, and no --set. This file translates all that the command prints.

const (
	quotedText = `"(?:[^"\\\n]|\\.)*"`
	// listSetting matches, for example, --set 'data.ignore=[a, "b/c"]'.
	listSetting = `(?:--set )?'data\.(?:ignore|words|numbers|alike)=\[(?:` + quotedText + `|[^"\]\n])*\]'`
	// setting matches a field that has a flag, and what joins it to a value.
	setting = `(?:set )?data\.regression=true|set data\.encoding=|data\.name: (?:csv|libsvm)\b|` +
		`data\.(?:label|separator|decimal|missing|ignore|words|numbers|alike|encoding|sheet|zero_based|regression|scaling)\b(?:=|: (?:mean|point|comma)\b)?`
)

var (
	listItem  = regexp.MustCompile(quotedText + `|[^, ][^,]*`)
	bareValue = regexp.MustCompile(`^[\w.-]+$`)
	spellFlag = strings.NewReplacer("set data.regression=true", "use --regression", "data.regression=true", "--regression",
		"set data.encoding=", "use --encoding ",
		"data.name: ", "--format ", "data.", "--", "_", "-", "=", " ", ": ", " ")
)

// wording rewrites the settings in messages as flags.
type wording struct {
	// parts matches the settings, and the text that must stay although it may look like one.
	parts *regexp.Regexp
}

// wording returns the wording for messages about a file with the given summary, which may be nil. A column or a file may
// be named like a field, and keeps its name.
func (c *DataCmd) wording(sum *dataset.Summary) wording {
	names := c.files()
	if sum != nil {
		for _, column := range sum.Columns {
			names = append(names, column.Name)
		}
		for _, class := range sum.Classes {
			names = append(names, class.Label)
		}
	}
	parts := []string{quotedText}
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return !strings.Contains(name, "data.") }) {
		parts = append(parts, regexp.QuoteMeta(strings.ToValidUTF8(name, "\ufffd")))
	}
	settings := listSetting
	if c.Split == "" { // With --split, the fields are those of the user's job file.
		settings += `|\b(?:` + setting + `)`
	}
	return wording{regexp.MustCompile(strings.Join(parts, "|") + "|(" + settings + ")")}
}

func (w wording) text(message string) string {
	var out strings.Builder
	done := 0
	for _, at := range w.parts.FindAllStringSubmatchIndex(message, -1) {
		if start, end := at[2], at[3]; start >= 0 {
			out.WriteString(message[done:start] + asFlags(message[start:end]))
			done = end
		}
	}
	return out.String() + message[done:]
}

func (w wording) err(err error) error {
	if err == nil {
		return nil
	}
	return rewordedError{err, w.text(err.Error())}
}

// asFlags returns the flags that have the effect of one setting.
func asFlags(setting string) string {
	field, items, isList := strings.Cut(setting, "=[")
	if !isList {
		return spellFlag.Replace(setting)
	}
	_, name, _ := strings.Cut(field, "data.")
	var flags []string
	for _, item := range listItem.FindAllString(strings.TrimSuffix(items, "]'"), -1) {
		unquoted, _ := strconv.Unquote(item) // It is empty for an item without quotes.
		flags = append(flags, "--"+name+" "+flagValue(cmp.Or(unquoted, item)))
	}
	return strings.Join(flags, " ")
}

// flagValue returns a column's name as it is typed in a shell. A bare comma would separate two values.
func flagValue(name string) string {
	if bareValue.MatchString(name) {
		return name
	}
	return "'" + strings.NewReplacer(",", `\,`, "'", `'\''`).Replace(dataset.Printable(name)) + "'"
}

// rewordedError is an error with another text.
type rewordedError struct {
	cause error
	text  string
}

func (e rewordedError) Error() string { return e.text }
func (e rewordedError) Unwrap() error { return e.cause }
