package dataset

// FileOptions say how one file of new rows is written, where its content does not tell. They belong to the file, so no
// schema has them. The fields are as in [Source], and errors call them by the flags of the commands.
type FileOptions struct {
	Separator, Sheet, Decimal, Encoding string
}

// settingNames are the words with which an error tells the user to set something. One is empty where there is no such
// setting.
type settingNames struct{ sheet, encoding, decimal string }

var (
	jobSettings     = settingNames{sheet: "data.sheet", encoding: "set data.encoding=", decimal: "data.decimal: "}
	predictSettings = settingNames{sheet: "--sheet", encoding: "use --encoding ", decimal: "--decimal "}
	siteSettings    = settingNames{encoding: "use --encoding ", decimal: "--decimal "}
)

func (o FileOptions) source(names settingNames) *Source {
	return &Source{Separator: o.Separator, Sheet: o.Sheet, Decimal: o.Decimal, Encoding: o.Encoding, names: names}
}

// settings returns the names of the source's settings. Only a source with a name comes from a job's section data.
func (s *Source) settings() settingNames {
	if s.Name != "" {
		return jobSettings
	}
	return s.names
}

func (s *Source) sheet() sheetChoice { return sheetChoice{name: s.Sheet, setting: s.settings().sheet} }

func (s *Source) encoding() encodingChoice {
	return encodingChoice{name: s.Encoding, setting: s.settings().encoding, mixed: s.Rules.MixesEncodings}
}
