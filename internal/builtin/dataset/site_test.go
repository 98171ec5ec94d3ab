package dataset

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"tributary/internal/base/reading"
)

func TestDeclaredWords(t *testing.T) {
	const text = "zip,region,day,c\n01067,NA,2024-01-01,01\n1067,EU,2024-01-02,1\n01067,,2024-01-01,01\n"
	schema, sum, err := Source{Name: "csv", Path: siteFile(t, text), Words: []string{"*"}, Label: "c", Missing: MissingMean}.Schema()
	if err != nil {
		t.Fatal(err)
	}
	if want := []string{"zip=01067", "zip=1067", "region=EU", "region=NA", "day=2024-01-01", "day=2024-01-02"}; !slices.Equal(schema.FeatureNames(), want) ||
		!slices.Equal(schema.Classes, []string{"01", "1"}) || sum.Columns[1].Missing != 1 {
		t.Errorf("got %v and %s", schema.FeatureNames(), sum.Line())
	}
	d, _, err := schema.ReadExamples(siteFile(t, text), SiteOptions{Missing: MissingDrop})
	if want := []float32{1, 0, 0, 1, 1, 0, 0, 1, 1, 0, 0, 1}; err != nil || !slices.Equal(d.X, want) || !slices.Equal(d.Y, []int32{0, 1}) {
		t.Errorf("got %+v, %v, want %v", d, err, want)
	}
	if sum, _ := described(t, text, Source{Missing: MissingMean, Rules: reading.Stored(7)}); !strings.Contains(sum.Line(), `"01067" looks like a code`) {
		t.Errorf("no note about the postcodes: %s", sum.Line())
	}
	if _, err := described(t, text, Source{Words: []string{"postcode"}}); err == nil || !strings.Contains(err.Error(), `data.words: "postcode" matches no column`) {
		t.Errorf("got %v", err)
	}
}

const wardSample = "weight,born,outcome\n0,2000-01-01,ill\n2000,2010-01-01,well\n"

func utf16(t *testing.T, text string) string {
	out, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestSiteFileIsReadTolerantly(t *testing.T) {
	schema, _, err := Source{Name: "csv", Path: siteFile(t, wardSample)}.Schema()
	if err != nil {
		t.Fatal(err)
	}
	const plain = "weight,born,outcome\n1400,2003-02-01,ill\n70.5,2004-12-25,well\n"
	want, notes, err := schema.ReadExamples(siteFile(t, plain), SiteOptions{})
	if err != nil || len(notes) > 0 {
		t.Fatal(err, notes)
	}
	for _, text := range []string{
		"WEIGHT;Born;OUTCOME\n1.400;01.02.2003;ill\n70,5;25.12.2004;well\n",
		"weight,born,outcome\n\"1,400\",2/1/2003,ill\n70.5,12/25/2004,well\n",
		`{"Weight":1400,"BORN":"01/02/2003","outcome":"ill"} {"Weight":70.5,"BORN":"25/12/2004","outcome":"well"}`,
		utf16(t, plain),
	} {
		if got, _, err := schema.ReadExamples(siteFile(t, text), SiteOptions{}); err != nil || !slices.Equal(got.X, want.X) || !slices.Equal(got.Y, want.Y) {
			t.Errorf("%q: got %+v, %v, want %v", text, got, err, want.X)
		}
	}
	if _, _, err := schema.ReadExamples(siteFile(t, "weight,born,outcome\n70,01/02/2003,ill\n"), SiteOptions{}); err == nil || !strings.Contains(err.Error(), "1 February 2003 or 2 January") {
		t.Errorf("an ambiguous date: %v", err)
	}
	for text, want := range map[string]string{
		"70000,2003-02-01,ill\n": `"weight": the median is 70000, far outside the schema's range of 0 to 2000`,
		"1,2003-02-01,ill\n2,2003-02-01,ill\n-99999,2003-02-01,ill\n": "the smallest value is -99999",
	} {
		if _, notes, err := schema.ReadExamples(siteFile(t, "weight,born,outcome\n"+text), SiteOptions{}); err != nil || len(notes) != 1 || !strings.Contains(notes[0], want) {
			t.Errorf("got %q, %v, want %q", notes, err, want)
		}
	}
}

func TestSchemaFileNeedsBounds(t *testing.T) {
	written := func(rules reading.Rules) string {
		schema, _, err := Source{Name: "csv", Path: siteFile(t, wardSample), ByRange: true, Rules: rules}.Schema()
		if err != nil {
			t.Fatal(err)
		}
		b, _ := json.Marshal(schema)
		return string(b)
	}
	now, earlier := written(reading.Rules{}), written(reading.Stored(2))
	for text, accepted := range map[string]bool{
		now: true, earlier: true, utf16(t, now): true, "\ufeff" + now: true,
		strings.Replace(now, `"min":0,`, "", 1):                                                         false,
		strings.Replace(now, `,"max":2000`, "", 1):                                                      false,
		strings.Replace(earlier, `"max":2000,`, "", 1):                                                  false,
		`{"format":"csv","cells":2,"classes":["a","b"],"label":{"at":1},"columns":[{"name":"weight"}]}`: false,
	} {
		b, err := ReadSchemaFile(siteFile(t, text))
		if err == nil {
			_, err = DecodeSchema(b)
		}
		if accepted != (err == nil) || err != nil && !strings.Contains(err.Error(), `"weight" lacks "min" or "max"`) {
			t.Errorf("%s: %v", text, err)
		}
	}
}
