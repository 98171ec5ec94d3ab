package dataset

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/htmlindex"

	"tributary/internal/base/reading"
)

func TestEncodingIsNamed(t *testing.T) {
	for name, class := range map[string]string{"windows-1251": "здоров", "windows-1250": "żółty", "gbk": "正常", "shift_jis": "正常", "latin1": "péché"} {
		encoding, err := htmlindex.Get(name)
		check(t, err)
		for _, plainRows := range []int{1, 20_000} { // The latter are more than the head of a file.
			text := "x,y\n" + strings.Repeat("1,a\n", plainRows) + strings.Repeat("2,"+class+"\n3,a\n", 9)
			file, line := encoded(encoding, text), fmt.Sprintf("line %d is not UTF-8: save the file as UTF-8, or ", plainRows+2)
			_, err := described(t, file, Source{})
			wantRefusal(t, err, line+"set data.encoding=windows-1252 for")

			schema := schemaOf(t, file, Source{Encoding: name})
			if !slices.Equal(schema.Classes, []string{"a", class}) || mustDescribe(t, name, file, Source{Encoding: name}).Digest != mustDescribe(t, name, text, Source{}).Digest {
				t.Errorf("%s: got the classes %q, or another digest than in UTF-8", name, schema.Classes)
			}
			for _, stored := range []int{6, reading.Current} { // No model or schema passes an encoding on.
				schema.Reading = stored
				if _, err := firstColumn(schema, strings.NewReader(file), FileOptions{}); !strings.Contains(fmt.Sprint(err), line+"use --encoding windows-1252") {
					t.Errorf("%s: a model gets %v", name, err)
				}
			}
			if _, _, err := schema.ReadExamples(siteFile(t, file), SiteOptions{}); !errors.Is(err, ErrEncoding) {
				t.Errorf("%s: a site gets %v", name, err)
			}
			if d, _, err := schema.ReadExamples(siteFile(t, file), SiteOptions{Encoding: name}); err != nil || d.N != plainRows+18 {
				t.Errorf("%s: a site that names it gets %v", name, err)
			}
		}
	}
}

func TestByteOrderMarks(t *testing.T) {
	text := columnOf("größe", "groß", "klein")
	want := mustDescribe(t, "UTF-8", text, Source{}).Digest
	for _, file := range []string{"\ufeff" + text, utf16(t, text)} {
		for _, name := range []string{"", "windows-1251"} {
			if mustDescribe(t, name, file, Source{Encoding: name}).Digest != want {
				t.Errorf("%.9q with the encoding %q has another digest", file, name)
			}
		}
	}
	for file, s := range map[string]Source{"\ufeff" + text + "gro\xdf,1\n": {}, text + "gro\xdf,1\n": {Encoding: "utf-8"}, text + "gro\xc3": {}} {
		if _, err := described(t, file, s); !strings.Contains(fmt.Sprint(err), "line 62 is not UTF-8") {
			t.Errorf("%.9q: got %v", file, err)
		}
	}
	if _, err := described(t, text, Source{Encoding: "ansi"}); !strings.Contains(fmt.Sprint(err), `the encoding "ansi" is unknown`) {
		t.Errorf("got %v", err)
	}
}

func TestSparseJSON(t *testing.T) {
	ownKeys := table(2000, "", func(i int) string { return fmt.Sprintf(`{"y":%d,"x":%d,"k%d":1}`, i%2, i%9, i) })
	ownWords := table(6000, "", func(i int) string { return fmt.Sprintf(`{"y":%d,"k%d":"w%d"}`, i%2, i%100, i/100) })
	for _, text := range []string{ownKeys, ownWords} {
		_, err := described(t, text, Source{Label: "y", Missing: MissingMean})
		wantRefusal(t, err, "too sparse")
	}
	if sum := mustDescribe(t, "ignored", ownKeys, Source{Label: "y", Ignore: []string{"k*"}}); sum.Features != 1 {
		t.Errorf("without the rare keys: %s", sum.Line())
	}
	optional := table(5000, "", func(i int) string { return fmt.Sprintf(`{"y":%d,"k%d":%d}`, i%2, i%200, i%7) })
	if sum := mustDescribe(t, "optional", optional, Source{Label: "y", Missing: MissingMean}); sum.Features != 200 {
		t.Errorf("optional keys: %s", sum.Line())
	}
}
