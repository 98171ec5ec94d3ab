package dataset

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func folderOf(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		if err := os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o755); err != nil {
			t.Fatal(err)
		}
		write(t, dir, name, []byte(text))
	}
	return dir
}

// shopRows returns the rows from first up to end of a small data frame, each after the given cells.
func shopRows(first, end int, before string) (text string) {
	for i := first; i < end; i++ {
		text += fmt.Sprintf("%s%d.5,%d,%s\n", before, i*7%31, i%5, []string{"no", "yes"}[i%2])
	}
	return text
}

func TestFolderIsOneTable(t *testing.T) {
	const names = "pay,age,c\n"
	a, b, c := shopRows(0, 12, ""), shopRows(12, 13, ""), shopRows(13, 30, "")
	for name, x := range map[string]struct {
		files map[string]string
		plain string
	}{
		"Spark": {map[string]string{"_SUCCESS": "", ".part-00000.csv.crc": "crc\x00", "part-00000.csv": names + a, "part-00001.csv": names, "part-00002.csv": "",
			"part-00003.csv": names + b + c}, names + a + b + c},
		"no header":              {map[string]string{"part-00000": a, "part-00001": b, "part-00002": c}, a + b + c},
		"Dask":                   {map[string]string{"1.part": names + a, "2.part": names + b, "10.part": names + c}, names + a + b + c},
		"separators at the ends": {map[string]string{"0.csv": strings.ReplaceAll(names+a, "\n", ",\n"), "1.csv": strings.ReplaceAll(names+b+c, "\n", ",\n")}, names + a + b + c},
		"empty labels":           {map[string]string{"0.csv": a, "1.csv": "1,2,\n3,4,\n5,6,\n"}, a + "1,2,\n3,4,\n5,6,\n"},
		"header once":            {map[string]string{"0.csv": names + a, "1.csv": b + c}, names + a + b + c},
		"reordered":              {map[string]string{"0.csv": names + a, "1.csv": "c,age,pay\nno,2,22.5\n"}, names + a + b},
		"indexes":                {map[string]string{"0.csv": "," + names + "0,1.5,2,no\n", "1.csv": "," + names + "0,2.5,3,yes\n1,3.5,1,no\n"}, "," + names + "0,1.5,2,no\n1,2.5,3,yes\n2,3.5,1,no\n"},
		"splits":                 {map[string]string{"README.md": "# Shops", "data/train-00000-of-00001.csv": names + a, "data/test-00000-of-00001.csv": names + c}, names + a},
		"partitions": {map[string]string{"year=2023/town=Le%20Mans/0.csv": names + a, "year=2024/town=__HIVE_DEFAULT_PARTITION__/0.csv": names + b, "year=2024/town=a%2Fb/0.csv": names + c},
			"year,town," + names + shopRows(0, 12, "2023,Le Mans,") + shopRows(12, 13, "2024,,") + shopRows(13, 30, "2024,a/b,")},
		"partition also stored": {map[string]string{"age=1/0.csv": names + a}, names + a},
	} {
		dir := folderOf(t, x.files)
		got, err := Source{Name: "csv", Path: dir, Missing: MissingMean}.Describe()
		if want := mustDescribe(t, name, x.plain, Source{Missing: MissingMean}); err != nil || got.Digest != want.Digest {
			t.Errorf("%s: %v\ngot  %s\nwant %s", name, err, got.Line(), want.Line())
			continue
		}
		schema, _, _ := Source{Name: "csv", Path: dir, Missing: MissingMean}.Schema()
		want, _, _ := schema.ReadExamples(siteFile(t, x.plain), SiteOptions{})
		if d, _, err := schema.ReadExamples(dir, SiteOptions{}); err != nil || !slices.Equal(d.X, want.X) || !slices.Equal(d.Y, want.Y) {
			t.Errorf("%s: a site reads other rows: %v", name, err)
		}
		if text, err := ReadAsCSV(dir); err != nil || strings.Count(string(text), "\n") != strings.Count(x.plain, "\n") {
			t.Errorf("%s as CSV: %v\n%s", name, err, text)
		}
	}
}

func TestPartitionAsLabel(t *testing.T) {
	part := "pay,age,c\n" + shopRows(0, 12, "")
	s := Source{Name: "csv", Path: folderOf(t, map[string]string{"churn=0/0.csv": part, "churn=1/0.csv": part})}
	if sum, err := s.Describe(); err != nil || sum.Label != "c" || !strings.Contains(sum.Line(), "churn, from the names of the folders: to predict it") {
		t.Errorf("%v: %s", err, sum.Line())
	}
	s.Label = "churn"
	if sum, err := s.Describe(); err != nil || sum.Label != "churn" || len(sum.Classes) != 2 || sum.Features != 4 {
		t.Errorf("%v: %s", err, sum.Line())
	}
}

func TestFolderRefusals(t *testing.T) {
	part := "pay,age,c\n" + shopRows(0, 12, "")
	for want, files := range map[string]map[string]string{
		"without Parquet or CSV":            {"notes.md": "x"},
		"Delta Lake":                        {"0.csv": part, "_delta_log/0.json": "{}"},
		"still being written":               {"0.csv": part, "_temporary/0/1.csv": part},
		"with both":                         {"0.csv": part, "1.parquet": "PAR1\x15"},
		"1.csv: its first line has pay, kg": {"0.csv": part, "1.csv": "pay,kg,c\n1,2,no\n"},
		"1.csv: line 3 has 2 cells":         {"0.csv": part, "1.csv": "pay,age,c\n1,2,no\n1,2\n"},
		"their names say 3":                 {"train-00000-of-00003.csv": part, "train-00002-of-00003.csv": part},
		"several splits":                    {"test.csv": part, "validation.csv": part},
		"partitioned differently":           {"year=1/0.csv": part, "1.csv": part},
	} {
		if _, err := (Source{Name: "csv", Path: folderOf(t, files)}).Describe(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
