package job

import "slices"

// noData is the value of data.name in a job that reads no data set.
const noData = "none"

// dataTraits describes a data set as far as the validation of a job needs it.
type dataTraits struct {
	Name        string
	NeedsPath   bool     // The data set is read from a file that data.path must name.
	Table       bool     // The file has named columns, which an objective can read.
	Overlapping bool     // The examples are overlapping windows of one text.
	Fields      []string // The optional fields of the section data that apply to the data set.
}

// Takes reports whether the named field of the section data applies to the data set.
func (t dataTraits) Takes(field string) bool {
	return field == "path" && t.NeedsPath || slices.Contains(t.Fields, field)
}

// dataSets describes the data sets of package dataset. That package reads files, so this one does not import it; a test
// keeps the two lists equal.
var dataSets = []dataTraits{
	{Name: "digits"},
	{Name: "mnist", Fields: []string{"path"}},
	{Name: "fashion-mnist", Fields: []string{"path"}},
	{Name: "csv", NeedsPath: true, Table: true, Fields: []string{"label", "regression", "separator", "decimal", "missing", "ignore", "words", "numbers", "alike", "encoding", "sheet", "client", "columns", "target", "schema", "scaling"}},
	{Name: "libsvm", NeedsPath: true, Fields: []string{"zero_based", "encoding", "target", "schema"}},
	{Name: "shakespeare", NeedsPath: true, Overlapping: true},
	{Name: "synthetic", Fields: []string{"alpha", "beta"}},
	{Name: "auctions"}, {Name: "lists"}, {Name: "returns"}, {Name: "applicants"}, {Name: "reviews"},
	{Name: "circle"}, {Name: "domains"}, {Name: "causes"}, {Name: "knapsacks"},
}

func dataNames() (names []string) {
	for _, t := range dataSets {
		names = append(names, t.Name)
	}
	return names
}

// IsTable reports whether the data are a file with named columns, which an objective can read.
func (d *Data) IsTable() bool { return d.traits().Table }

// traits returns the description of the data set that d names, or the zero value if there is no such data set.
func (d *Data) traits() dataTraits {
	if d.Name == LocalData {
		return dataTraits{Name: LocalData, Fields: []string{"schema", "missing", "regression", "scaling"}}
	}
	if i := slices.IndexFunc(dataSets, func(t dataTraits) bool { return t.Name == d.Name }); i >= 0 {
		return dataSets[i]
	}
	return dataTraits{}
}
