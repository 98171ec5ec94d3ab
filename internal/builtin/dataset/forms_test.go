package dataset

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/unicode/norm"
	"pgregory.net/rapid"

	"tributary/internal/base/reading"
)

// described reads a text as tributary data does.
func described(t *testing.T, text string, s Source) (*Summary, error) {
	t.Helper()
	s.Name = "csv"
	s.Path = write(t, t.TempDir(), "data", []byte(text))
	return s.Describe()
}

// TestForms: what people write otherwise is read as the plain data frame, and said.
func TestForms(t *testing.T) {
	rows := func(header, separator string, cells ...string) string {
		return table(60, header+"\n", func(i int) string {
			return strings.ReplaceAll(cells[i%len(cells)], ";", separator)
		})
	}
	numbers := rows("pay,age,c", ",", "700;35.9;x", "1400;42.5;y", "3200;51;x", "12600;28.2;y")
	gaps := rows("pay,age,c", ",", "700;35.9;x", ";42.5;y", "3200;51;x", "12600;28.2;y")
	words := rows("town,n,c", ",", "Orléans;1;péché", "Béziers;2;été", "Le Mans;3;péché")
	half := 1 + strings.LastIndex(words[:len(words)/2], "\n")
	for _, c := range []struct {
		name, text, plain string
		source            Source
		says              string
	}{
		{"points between thousands", rows("pay;age;c", ";", "700;35,9;x", "1.400;42,5;y", "3.200;51;x", "12.600;28,2;y"), numbers, Source{}, `pay: "1.400" is read as 1400: age has "35,9"`},
		{"commas between thousands", rows("pay\tage\tc", "\t", "700;35.9;x", "1,400;42.5;y", "3,200;51;x", "12,600;28.2;y"), numbers, Source{}, `pay: "1,400" is read as 1400: age has "35.9"`},
		{"commas between thousands in quotes", rows("pay,age,c", ",", "700;35.9;x", `"1,400";42.5;y`, `"3,200";51;x`, `"12,600";28.2;y`), numbers, Source{}, `pay: "1,400" is read as 1400`},
		{"spaces between thousands", rows("pay,age,c", ",", "700;35.9;x", "1 400;42.5;y", "3\u00a0200;51;x", "12\u202f600;28.2;y"), numbers, Source{}, `pay: "1 400" is read as 1400`},
		{"apostrophes between thousands", rows("pay,age,c", ",", "700;35.9;x", "1'400;42.5;y", "3’200;51;x", "12'600;28.2;y"), numbers, Source{}, `pay: "1'400" is read as 1400`},
		{"zeros tell thousands", rows("pay;n;c", ";", "700;1;x", "1.400;2;y"), rows("pay,n,c", ",", "700;1;x", "1400;2;y"), Source{}, `"700" has no decimals`},
		{"decimal commas in quotes", rows("pay,age,c", ",", `700;"35,9";x`, `1400;"42,5";y`, "3200;51;x", `12600;"28,2";y`), numbers, Source{Decimal: DecimalComma}, ""},
		{"points between thousands, and commas between cells", rows("pay,age,c", ",", `700;"35,9";x`, `1.400;"42,5";y`, "3.200;51;x", `12.600;"28,2";y`), numbers, Source{Decimal: DecimalComma}, `pay: "1.400" is read as 1400: data.decimal is comma`},
		{"currency", rows("pay,age,c", ",", "$700;35.9;x", `"$1,400";42.5;y`, "$3200;51;x", "$ 12600;28.2;y"), numbers, Source{}, "all cells of the column have the unit $"},
		{"units", rows("pay,age,c", ",", "700 €;35.9 kg;x", "1400 €;42.5 kg;y", "3200€;51 kg;x", "12600 €;28.2kg;y"), numbers, Source{}, "all cells of the column have the unit kg"},
		{"per cent", rows("pay,age,c", ",", "700;35.9 %;x", "1400;42.5 %;y", "3200;51 %;x", "12600;28.2 %;y"), numbers, Source{}, "the unit %"},
		{"true minus signs", rows("a,c", ",", "−5;x", "3;y", "−1.5;x"), rows("a,c", ",", "-5;x", "3;y", "-1.5;x"), Source{}, ""},
		{"None", strings.ReplaceAll(gaps, "\n,", "\nNone,"), gaps, Source{Missing: "mean"}, `pay: "None" is read as a missing cell`},
		{"a dash", strings.ReplaceAll(gaps, "\n,", "\n-,"), gaps, Source{Missing: "drop"}, `pay: "-" is read as a missing cell`},
		{"a rare dash", numbers + "-,1,x\n", numbers + ",1,x\n", Source{Missing: "mean"}, `pay: "-" is read as a missing cell`},
		{"accents both ways", strings.Replace(words, "Orléans", norm.NFD.String("Orléans"), 3), words, Source{}, "in several ways that look the same"},
		{"classes both ways", strings.Replace(words, "été", norm.NFD.String("été"), 3), words, Source{}, "in several ways that look the same"},
		{"spaces both ways", strings.Replace(words, "Le Mans", "\u00a0Le\u00a0Mans", 3), words, Source{}, `town: "Le\u00a0Mans" is read as "Le Mans"`},
		{"Windows-1252 in a stored job", encoded(charmap.Windows1252, words), words, Source{Rules: reading.Stored(7)}, ""},
		{"two encodings in a stored job", words[:half] + encoded(charmap.Windows1252, words[half:]), words, Source{Rules: reading.Stored(7)}, ""},
		{"UTF-16", encoded(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), words), words, Source{}, ""},
		{"UTF-16, big-endian", encoded(unicode.UTF16(unicode.BigEndian, unicode.UseBOM), words), words, Source{}, ""},
		{"lines of a Mac", strings.ReplaceAll(words, "\n", "\r"), words, Source{}, ""},
		{"a separator at the end", strings.ReplaceAll(words, "\n", ",\n"), words, Source{}, ""},
		{"separators at the end", strings.ReplaceAll(words, "\n", ",,,\n"), words, Source{}, ""},
		{"comments", "# made by hand, on Monday\n# 2020\n" + numbers, numbers, Source{}, "line above the names left out: # made by hand"},
		{"a title", "Staff,,\n,,\n" + numbers, numbers, Source{}, "line above the names left out: Staff"},
		{"a title over words", "Staff,,\n" + words, words, Source{}, "line above the names left out: Staff"},
		{"units below the names", strings.Replace(numbers, "\n", "\n€,years,\n", 1), numbers, Source{}, "units below the names left out: € years"},
		{"JSON lines", table(60, "", func(i int) string {
			return []string{`{"pay": 700, "age": 35.9, "c": "x"}`, `{"c": "y", "pay": 1400, "age": 42.5}`, `{"pay": "3200", "age": 51, "c": "x"}`, `{"pay": 12600, "age": 28.2, "c": "y"}`}[i%4]
		}), numbers, Source{}, ""},
	} {
		want, err := described(t, c.plain, c.source)
		if err != nil {
			t.Fatalf("%s: the plain table: %v", c.name, err)
		}
		got, err := described(t, c.text, c.source)
		if err != nil || got.Digest != want.Digest {
			t.Errorf("%s: %v\n%s\nwant %s", c.name, err, got.Line(), want.Line())
		}
		if !strings.Contains(got.Line(), c.says) {
			t.Errorf("%s: %s\nwant %s", c.name, got.Line(), c.says)
		}
	}
}

func encoded(e encoding.Encoding, text string) string {
	out, err := e.NewEncoder().String(text)
	if err != nil {
		panic(err)
	}
	return out
}

// TestOpen: a column that can be read in two ways is refused for a new job, with
// both of them and the field that decides.
func TestOpen(t *testing.T) {
	text := classes("a\tc\n", func(i int) string { return fmt.Sprintf("%d.%03d\t", 1+i%9, i*37%1000) }, "x", "y")
	want := `a: "1.000" may be 1.000 or 1000, and nothing in the file tells: data.decimal: point or comma decides`
	if _, err := described(t, text, Source{}); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v\nwant %s", err, want)
	}
	digests := map[string]string{}
	for _, decimal := range []string{DecimalPoint, DecimalComma} {
		sum, err := described(t, text, Source{Decimal: decimal})
		if err != nil {
			t.Errorf("decimal %s: %v", decimal, err)
		}
		digests[decimal] = sum.Digest
	}
	plain, _ := described(t, strings.ReplaceAll(strings.ReplaceAll(text, ".", ""), "\t", ","), Source{})
	if digests[DecimalComma] != plain.Digest || digests[DecimalPoint] == plain.Digest {
		t.Errorf("digests %v, and of the table without separators %s", digests, plain.Digest)
	}
	choices := classes("a,b,c\n", func(i int) string { return []string{`"1,2",1,`, `"2,3",5,`}[i%2] }, "x", "y")
	if _, err := described(t, choices, Source{}); err == nil || !strings.Contains(err.Error(), `a: "1,2" may be a number or a word`) {
		t.Errorf("choices: %v", err)
	}
}

// form is a way to write a data frame.
type form struct {
	separator, decimal, group string
	unit, missing, end        string
	above, units, trailing    bool
	encoding                  string
	json                      bool
}

// TestAnyForm: a data frame written in any form and read back has the digest of the
// plain one, or is refused with the field that decides.
func TestAnyForm(t *testing.T) {
	towns := []string{"Orléans", "Köln", "Rome", "Le Mans"}
	rapid.Check(t, func(r *rapid.T) {
		n := rapid.IntRange(20, 60).Draw(r, "rows")
		pay := rapid.SliceOfN(rapid.IntRange(0, 3_000_000), n, n).Draw(r, "pay")
		pay[0], pay[1] = 5, 6 // a number and a dash may be two words
		size := rapid.SliceOfN(rapid.IntRange(-999, 9999), n, n).Draw(r, "size")
		f := form{
			separator: rapid.SampledFrom([]string{",", ";", "\t", "|"}).Draw(r, "separator"),
			decimal:   rapid.SampledFrom([]string{".", ","}).Draw(r, "decimal"),
			unit:      rapid.SampledFrom([]string{"", " kg", "€", " %"}).Draw(r, "unit"),
			missing:   rapid.SampledFrom([]string{"", "None", "-", "n/a", "NULL", "?"}).Draw(r, "missing"),
			end:       rapid.SampledFrom([]string{"\n", "\r\n", "\r"}).Draw(r, "end"),
			above:     rapid.Bool().Draw(r, "above"),
			units:     rapid.Bool().Draw(r, "units"),
			trailing:  rapid.Bool().Draw(r, "trailing"),
			encoding:  rapid.SampledFrom([]string{"", "mark", "1252", "UTF-16"}).Draw(r, "encoding"),
			json:      rapid.IntRange(0, 9).Draw(r, "json") == 0,
		}
		f.group = rapid.SampledFrom(slices.DeleteFunc([]string{"", ".", ",", " ", "'", "\u00a0"}, func(g string) bool { return g == f.decimal })).Draw(r, "group")
		if f.separator != ";" { // no sane program writes these
			f.unit = strings.TrimSpace(f.unit)
		}
		plain, written := "pay,size,town,c\n", f.top()
		for i := range n {
			town, class := towns[(pay[i]+i)%4], []string{"ja", "nein"}[i%2]
			whole, tenths := fmt.Sprint(pay[i]), fmt.Sprintf("%.1f", float64(size[i])/10)
			gap := i%9 == 4
			if gap {
				plain += "," + tenths + "," + town + "," + class + "\n"
			} else {
				plain += whole + "," + tenths + "," + town + "," + class + "\n"
			}
			written += f.row(gap, whole, tenths, town, class)
		}
		s := Source{Name: "csv", Missing: "mean"}
		dir := t.TempDir()
		s.Path = write(t, dir, "plain", []byte(plain))
		want, err := s.Describe()
		if err != nil {
			r.Skip(err) // as if a column had one value
		}
		s.Path = write(t, dir, "written", []byte(f.encode(written)))
		if f.encoding == "1252" {
			s.Encoding = "windows-1252"
		}
		got, err := s.Describe()
		if err != nil && !f.json && f.separator == "," && f.decimal == "," && strings.Contains(err.Error(), "data.decimal") {
			s.Decimal = DecimalComma
			got, err = s.Describe()
		}
		if err != nil || got.Digest != want.Digest {
			r.Errorf("%+v: %v\n%s\n%.300s", f, err, got.Line(), written)
		}
	})
}

func (f *form) top() string {
	if f.json {
		return ""
	}
	out, end := "", f.end
	if f.trailing {
		end = f.separator + end
	}
	if f.above {
		out = "# Köln" + f.end + f.end
	}
	out += strings.Join([]string{"pay", "size", "town", "c"}, f.separator) + end
	if f.units {
		out += strings.Join([]string{"EUR", "[kg]", "", ""}, f.separator) + end
	}
	return out
}

func (f *form) row(gap bool, whole, tenths, town, class string) string {
	if f.json {
		var pay any = json.Number(whole)
		if gap {
			pay = nil
		}
		b, _ := json.Marshal(struct {
			Pay  any         `json:"pay"`
			Size json.Number `json:"size"`
			Town string      `json:"town"`
			C    string      `json:"c"`
		}{pay, json.Number(tenths), town, class})
		return string(b) + "\n"
	}
	cells := []string{f.number(whole), f.number(tenths), town, class}
	if gap {
		cells[0] = f.missing
	}
	for i, c := range cells {
		if strings.Contains(c, f.separator) {
			cells[i] = `"` + c + `"`
		}
	}
	if f.trailing {
		cells = append(cells, "")
	}
	return strings.Join(cells, f.separator) + f.end
}

// number writes one in the form's notation.
func (f *form) number(s string) string {
	whole, fraction, decimals := strings.Cut(s, ".")
	for at := len(whole) - 3; at > 0 && whole[at-1] != '-'; at -= 3 {
		whole = whole[:at] + f.group + whole[at:]
	}
	if decimals {
		whole += f.decimal + fraction
	}
	return whole + f.unit
}

func (f *form) encode(text string) string {
	switch f.encoding {
	case "mark":
		return "\ufeff" + text
	case "1252":
		return encoded(charmap.Windows1252, text)
	case "UTF-16":
		return encoded(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), text)
	}
	return text
}

// Whatever bytes come in whatever pieces, the text is the same, and UTF-8.
func FuzzText(f *testing.F) {
	f.Add([]byte("p\xeache\r\np\xc3\xaache\n"), 1)
	f.Add([]byte("\xff\xfea\x00\r\x00\n\x00"), 3)
	f.Add([]byte("\xef\xbb\xbfa\rb\r\x81\xe2\x82"), 5)
	f.Fuzz(func(t *testing.T, b []byte, piece int) {
		read := func(r io.Reader) (string, error) {
			text, err := newText(bufio.NewReaderSize(r, headBytes), encodingChoice{})
			if err != nil {
				return "", err
			}
			out, err := io.ReadAll(text)
			return string(out), err
		}
		whole, err := read(bytes.NewReader(b))
		if err != nil {
			return
		}
		if !utf8.ValidString(whole) || len(whole) > 3*len(b) {
			t.Fatalf("%q from %q", whole, b)
		}
		if len(b) > headBytes || bytes.Contains(b, []byte("\r")) {
			return // line ends are told from what has come
		}
		if pieces, err := read(&slow{b, max(1, piece%7)}); err != nil || pieces != whole {
			t.Fatalf("%q, %v in pieces, %q at once", pieces, err, whole)
		}
	})
}

// slow gives out so many bytes at a time.
type slow struct {
	b []byte
	n int
}

func (s *slow) Read(p []byte) (int, error) {
	if len(s.b) == 0 {
		return 0, io.EOF
	}
	n := copy(p, s.b[:min(s.n, len(s.b))])
	s.b = s.b[n:]
	return n, nil
}
