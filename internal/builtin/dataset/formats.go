package dataset

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"tributary/internal/base/reading"
)

// The formats of data frames, as a [Summary] names them.
const (
	formatCSV     = "csv"
	formatJSON    = "JSON"
	formatParquet = "Parquet"
)

// dataFile is a data frame in any format that can be read several times.
type dataFile struct {
	open    opener
	format  string
	keys    []string    // The columns of JSON objects.
	parts   *partsTable // It is nil unless the data frame is a folder, which has no opener.
	numbers [][]bool    // The cells that a workbook stores as numbers.
	size    int64       // The bytes of a JSON text.

	declared Declarations // What a workbook says about its sheet.

	hasCRLines bool // The first rows of a CSV file show that CR ends some lines, and LF others.
	keepsCR    bool // Such a file is read as if only LF ended a line.
}

// openPath opens the data frame in the source's file or folder.
func (s *Source) openPath() (data *dataFile, err error) {
	if isFolder(s.Path) {
		data, err = s.openFolder(s.Path)
	} else if open, errOpen := reopen(s.Path); errOpen != nil {
		return nil, errOpen
	} else {
		data, err = s.openDataFile(open)
	}
	if err == nil && data.format != formatWorkbook {
		err = s.sheet().unused()
	}
	return data, err
}

// openDataFile tells the format of a data frame from its content.
func (s *Source) openDataFile(open opener) (*dataFile, error) {
	f, err := open()
	if err != nil {
		return nil, err
	}
	defer f.Close() // only read
	size := &counter{r: f}
	raw := bufio.NewReader(size)
	if _, err := raw.Peek(1); err != nil && err != io.EOF {
		return nil, err
	}
	if startsParquet(raw) {
		return &dataFile{open: open, format: formatParquet}, nil
	}
	if startsWorkbook(raw) {
		return s.sheet().convert(raw, s.Rules)
	}
	br, g, err := openText(raw, s.encoding())
	if err != nil {
		return nil, err
	}
	head, _ := br.Peek(br.Buffered())
	if !isObjects(head) {
		data := &dataFile{open: open, format: formatCSV}
		given, _ := Separator(s.Separator) // It is 0 if none is set. newRows reports a wrong one.
		_, data.hasCRLines = endsLinesWithCR(head, given)
		if s.Rules.AnyTextIsTable {
			return data, nil
		}
		return data, notATable(head)
	}
	objects := s.objects(br, g)
	keys, err := objectKeys(objects)
	if err != nil {
		return nil, err
	}
	data := &dataFile{open: open, format: formatJSON, keys: keys, size: size.n}
	return data, s.checkDensity(data, objects.n, s.unignored(keys))
}

// rows starts a pass over a data frame. The caller closes the reader.
func (s *Source) rows(data *dataFile) (t *rowReader, err error) {
	if data.parts != nil {
		t = data.parts.rows()
		t.unlabelled, t.narrows = s.Unlabelled, !s.Rules.WideNumbersArePlain
		return t, nil
	}
	f, err := data.open()
	if err != nil {
		return nil, err
	}
	if data.format != formatParquet {
		t, err = s.textRows(f, data)
	} else if file, ok := f.(readCloser); ok {
		t, err = parquetRows(file.Closer, f, s.Rules)
	} else {
		t, err = parquetRows(nil, f, s.Rules)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	t.file, t.unlabelled, t.narrows = f, s.Unlabelled, !s.Rules.WideNumbersArePlain
	return t, nil
}

func (s *Source) textRows(f io.Reader, data *dataFile) (t *rowReader, err error) {
	separator, encoding := s.Separator, s.encoding()
	if data.format == formatWorkbook { // Its text is our own.
		separator, encoding = ",", encodingChoice{}
	}
	br, g, err := openText(f, encoding)
	if err != nil {
		return nil, err
	}
	if data.format == formatJSON {
		t = objectRows(s.objects(br, g), data.keys)
	} else if t, err = newRows(br, csvOptions{separator: separator, last: s.Label == "" || s.Label == "last", keepsCR: data.keepsCR, rules: s.Rules}); err != nil {
		return nil, err
	}
	if len(data.numbers) > 0 {
		t.addNumbers(data.numbers)
	}
	t.guard, t.uncomputed = g, data.declared.Uncomputed
	t.top.notes = append(t.top.notes, data.declared.notes()...)
	return t, nil
}

// ReadAsCSV returns a data frame in any format that [Source] reads as the text of a CSV file, for callers that interpret the cells themselves.
// A CSV file keeps its bytes, unless it is compressed, is in UTF-16, or ends some lines with CR and others with LF.
// Files of more than 1 GiB are refused.
func ReadAsCSV(path string) ([]byte, error) {
	var b []byte
	var err error
	if s := plainCells(); isFolder(path) {
		var data *dataFile
		if data, err = s.openFolder(path); err == nil {
			b, err = s.writeCSV(data)
		}
	} else if b, err = readFile(path); err != nil {
		return nil, err
	} else {
		b, err = asCSV(b)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrFormat, path, printableError{err})
	}
	return b, nil
}

// plainCells returns the source of [ReadAsCSV]. Its callers store no version of the rules, so its rows never change.
func plainCells() *Source { return &Source{Rules: reading.Stored(2)} }

func asCSV(b []byte) ([]byte, error) {
	s := plainCells()
	data, err := s.openDataFile(fromMemory(b))
	if err != nil {
		return nil, err
	}
	if data.format != formatCSV {
		return s.writeCSV(data)
	}
	if isUTF16(b) {
		text, err := newText(bufio.NewReaderSize(bytes.NewReader(b), headBytes), s.encoding())
		if err != nil {
			return nil, err
		}
		if b, err = readAll(text); err != nil {
			return nil, err
		}
	}
	if !bytes.Contains(b, []byte("\n")) {
		return b, nil
	}
	if separator, ok := endsLinesWithCR(b, 0); ok {
		return withLineFeeds(b, separator), nil
	}
	return b, nil
}

// writeCSV returns the rows of a data frame as text.
func (s *Source) writeCSV(data *dataFile) ([]byte, error) {
	r, err := s.rows(data)
	if err != nil {
		return nil, err
	}
	defer r.close()
	var out bytes.Buffer
	for w := csv.NewWriter(&out); out.Len() <= maxFileBytes; {
		row, err := r.next()
		if err == io.EOF {
			w.Flush()
			return out.Bytes(), w.Error()
		}
		if err != nil {
			return nil, err
		}
		for i := range row {
			r.spell(row, i)
		}
		if err := w.Write(row); err != nil {
			return nil, err
		}
	}
	return nil, errTooLarge
}

// The ways to a readable file.
const (
	saveAsCSV        = `save the sheet as "CSV UTF-8", or call pandas.read_excel(path).to_csv("table.csv", index=False)`
	toParquet        = `.to_parquet("table.parquet")`
	otherCompression = "decompress it first; only gzip is read directly"
)

// binaryFormats are the files that users take for data frames, by their first bytes.
var binaryFormats = []struct{ magic, is, try string }{
	{"\xd0\xcf\x11\xe0", "an Excel workbook (.xls, or .xlsx with a password)", saveAsCSV},
	{"PARE", "an encrypted Parquet file", "write it without encryption"},
	{"PAR1", "a Parquet file", "tables are read with data.name: csv"},
	{"ARROW1", "an Arrow (Feather) file", "convert it with pandas.read_feather(path)" + toParquet},
	{"\xff\xff\xff\xff", "an Arrow stream, as save_to_disk of Hugging Face writes it", "convert it with datasets.Dataset.from_file(path)" + toParquet},
	{"ORC", "an ORC file", "convert it with pandas.read_orc(path)" + toParquet},
	{"Obj\x01", "an Avro file", `convert it with polars.read_avro(path).write_parquet("table.parquet")`},
	{"\x80\x02", "a Python pickle", "convert it with pandas.read_pickle(path)" + toParquet},
	{"\x80\x03", "a Python pickle", "convert it with pandas.read_pickle(path)" + toParquet},
	{"\x80\x04", "a Python pickle", "convert it with pandas.read_pickle(path)" + toParquet},
	{"\x80\x05", "a Python pickle", "convert it with pandas.read_pickle(path)" + toParquet},
	{"\x93NUMPY", "a NumPy array", `convert it with numpy.savetxt("table.csv", numpy.load(path), delimiter=",")`},
	{"\x89HDF", "an HDF5 file", "convert it with pandas.read_hdf(path)" + toParquet},
	{"SQLite format 3", "an SQLite database", "export the table as CSV"},
	{"\x28\xb5\x2f\xfd", "compressed with zstd", otherCompression},
	{"\xfd7zXZ", "compressed with xz", otherCompression},
	{"BZh", "compressed with bzip2", otherCompression},
	{"\x1f\x8b", "compressed with gzip twice", "decompress it once"},
	{"\xff\xfe\x00\x00", "text in UTF-32", "save it as UTF-8"},
}

// binaryFormat names a file that is no text and says how to convert it. It returns nil for text, and for formats that it does not know.
func binaryFormat(head []byte) error {
	has := func(s string) bool { return bytes.Contains(head, []byte(s)) }
	switch zip := bytes.HasPrefix(head, []byte("PK\x03\x04")); {
	case isWorkbook(head):
		return errors.New("is an Excel workbook (.xlsx): " + saveAsCSV)
	case zip && has("opendocument.spreadsheet"):
		return errors.New("is an OpenDocument spreadsheet (.ods): " + saveAsCSV)
	case zip:
		return errors.New("is a zip archive: unpack it, or if it is a spreadsheet, save it as CSV")
	case len(head) > 262 && string(head[257:262]) == "ustar" && has("\x00"):
		return errors.New("is a tar archive: unpack it")
	}
	for _, f := range binaryFormats {
		if bytes.HasPrefix(head, []byte(f.magic)) && (has("\x00") || has("1AY&SY")) { // A small bzip2 file may have no zero byte.
			return fmt.Errorf("is %s: %s", f.is, f.try)
		}
	}
	return nil
}

var commentedJSON = regexp.MustCompile(`^(\s*(#|//|/\*).*\n)+\s*(\[\s*)?\{\s*"`)

// notATable names a text that would be misread as CSV. It returns nil for all others.
func notATable(head []byte) error {
	start := strings.ToLower(strings.Join(strings.Fields(string(head[:min(len(head), 256)])), ""))
	switch {
	case strings.HasPrefix(start, "versionhttps://git-lfs"):
		return errors.New("is a Git LFS pointer, not the data: fetch the file with git lfs pull")
	case strings.HasPrefix(start, "<!doctypehtml"), strings.HasPrefix(start, "<html"), strings.HasPrefix(start, "<table"):
		return errors.New("is an HTML page: download the raw file, or export the table as CSV")
	case strings.HasPrefix(start, "<?xml"):
		return errors.New("is XML: export the table as CSV")
	case strings.HasPrefix(start, "```"):
		return errors.New("is inside a Markdown code block: remove the lines with ```")
	case commentedJSON.Match(head):
		return errors.New("is JSON after a comment, which JSON does not allow: remove the comment")
	case start == "[]":
		return errors.New("is an empty JSON list: it has no rows")
	case len(start) > 2 && start[:2] == "[[" && strings.ContainsRune(`"-0123456789ntf`, rune(start[2])):
		return errors.New(`is a JSON list of lists without names, as orient="values" writes it: ` + writeRecords)
	}
	return nil
}
