package dataset

import (
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

// visits returns the lines of a file with a header. Some cells have a CR or an LF in quotes.
func visits(rows int, separator string) []string {
	lines := []string{strings.Join([]string{"note", "wait", "age", "shop"}, separator)}
	for i := range rows {
		note := []string{"plain", "\"two\rlines\"", "\"a \"\"b\"\"\r" + separator + "c\"", "5\" disk", "\"x\ny\""}[i%5]
		lines = append(lines, strings.Join([]string{note, fmt.Sprintf("%d.5", i*7%500), fmt.Sprint(20 + i%31), fmt.Sprint("s", i%3)}, separator))
	}
	return lines
}

// joined ends line i with end(i).
func joined(lines []string, end func(i int) string) string {
	var text strings.Builder
	for i, line := range lines {
		text.WriteString(line + end(i))
	}
	return text.String()
}

func lineFeed(int) string { return "\n" }

// Training and predictions read every mixture of line ends like the clean file.
func TestMixedLineEnds(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, c := range []struct {
		name string
		rows int
		end  func(i int) string
	}{
		{"CR, and one LF at the end", 60, func(i int) string { return map[bool]string{false: "\r", true: "\r\n"}[i == 60] }},
		{"CR after the header only", 60, func(i int) string { return map[bool]string{false: "\n", true: "\r"}[i == 0] }},
		{"LF after the header only", 60, func(i int) string { return map[bool]string{false: "\r", true: "\n"}[i == 0] }},
		{"in turns", 399, func(i int) string { return []string{"\r", "\n"}[i%2] }},
		{"at random", 300, func(int) string { return []string{"\r", "\n", "\r\n"}[random.IntN(3)] }},
		{"CR only far from the start", 5000, func(i int) string { return map[bool]string{false: "\r\n", true: "\r"}[i > 4000] }},
	} {
		for _, separator := range []string{",", ";", "\t"} {
			lines := visits(c.rows, separator)
			clean, mixed := joined(lines, lineFeed), joined(lines, c.end)
			if got, want := mustDescribe(t, c.name, mixed, Source{}), mustDescribe(t, c.name, clean, Source{}); got.Digest != want.Digest {
				t.Errorf("%s, %q: read as %d rows of %d features, want the clean file's digest", c.name, separator, got.Rows, got.Features)
			}
			schema, _, err := Source{Name: "csv", Path: write(t, t.TempDir(), "clean.csv", []byte(clean))}.Schema()
			if err != nil {
				t.Fatal(err)
			}
			if !slices.Contains(schema.Columns[0].Levels, "two\rlines") {
				t.Fatalf("a CR in quotes has left its cell: %q", schema.Columns[0].Levels)
			}
			got, _ := examples(t, schema, mixed)
			if want, _ := examples(t, schema, clean); !slices.Equal(got, want) {
				t.Errorf("%s, %q: a model reads %d numbers, want the %d of the clean file", c.name, separator, len(got), len(want))
			}
		}
	}
}

// Files that release 0.5.0 read keep their digest, although a CR could end some of their lines.
func TestCRInCellKeepsDigest(t *testing.T) {
	for _, c := range []struct {
		name, text, digest string
	}{
		{"in a cell without quotes", table(60, "a,note,c\n", func(i int) string { return fmt.Sprintf("%d,%s,%d", i%7, []string{"x", "y\rz"}[i%2], i%3) }), "88d45b9bd8f002cf"},
		{"in quotes, and at the ends", strings.ReplaceAll(table(60, "a,note,c\n", func(i int) string {
			return fmt.Sprintf("%d,%s,%d", i%7, []string{"x", "\"y\rz\""}[i%2], i%3)
		}), "\n", "\r"), "b81176948d6468e6"},
		{"in the middle of every row", table(60, "a,b\rc,d\n", func(i int) string { return fmt.Sprintf("%d,x\r%d,%d", i%7, i%2, i%3) }), "124f1494099dc252"},
	} {
		if got := mustDescribe(t, c.name, c.text, Source{}).Digest; !strings.HasPrefix(got, c.digest) {
			t.Errorf("%s: digest %s, want %s", c.name, got, c.digest)
		}
	}
}

// A mistake in a file with mixed line ends is reported with its line, and in a short message.
func TestMixedLineEndsInMessages(t *testing.T) {
	for _, firstCR := range []int{0, 9000} {
		lines := strings.Split(table(9100, "age,pay,c\n", shop), "\n")
		lines[9050] = "1,2"
		text := joined(lines, func(i int) string { return map[bool]string{false: "\r", true: "\n"}[i < firstCR || i == 3] })
		if _, err := described(t, text, Source{}); err == nil || !strings.Contains(err.Error(), "line 9051 has 2 cells") {
			t.Errorf("CR from line %d: %v", firstCR, err)
		}
	}
	text := strings.ReplaceAll(table(60, "age,pay,c\n", shop), "\n", "\r") + "\n"
	if _, err := described(t, text, Source{Label: "town"}); err == nil || !strings.HasSuffix(err.Error(), "which has age, pay, c") {
		t.Errorf("a label that is not there: %v", err)
	}
}

func TestReadAsCSVWithMixedLineEnds(t *testing.T) {
	for text, want := range map[string]string{"a,b\r1,2\r3,4\r\n": "a,b\n1,2\n3,4\n", "a,b\r1,2\r": "a,b\r1,2\r", "a,b\r\n1,x\ry\r\n": "a,b\r\n1,x\ry\r\n"} {
		if got, err := ReadAsCSV(write(t, t.TempDir(), "moves.csv", []byte(text))); err != nil || string(got) != want {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
}

// The converter agrees with the parser on what stands in quotes, however the text is divided into pieces.
func FuzzLineFeeder(f *testing.F) {
	for _, text := range []string{"a,\"b\nc\"\n1,2\n", "5\" x,\"a\"\"\n\"b\",c\n", " \"a\n\",b\n\"", "\"a\" ,\nb\",\n"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if strings.ContainsFunc(text, func(r rune) bool { return r != '\n' && (r < ' ' || r > '~') }) {
			return
		}
		want, _ := newCSV(strings.NewReader(text), ',').ReadAll()
		converted, err := io.ReadAll(&lineFeeder{r: iotest.OneByteReader(strings.NewReader(strings.ReplaceAll(text, "\n", "\r"))), separator: ','})
		if err != nil {
			t.Fatal(err)
		}
		got, _ := newCSV(strings.NewReader(string(converted)), ',').ReadAll()
		if quoted := fmt.Sprintf("%q", got); strings.ReplaceAll(quoted, `\r`, `\n`) != strings.ReplaceAll(fmt.Sprintf("%q", want), `\r`, `\n`) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	})
}
