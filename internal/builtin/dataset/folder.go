package dataset

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// folder lists the parts of a data frame that Spark, Dask, DuckDB or Hugging Face wrote as a folder.
type folder struct {
	dir   string
	parts []string // The paths of the parts below dir, with slashes, in the order of their rows.
	keys  []string // The partition columns, from subfolders with names such as year=2024.
	notes []string
}

const (
	maxParts = 100_000
	maxDepth = 16 // This limit also ends a cycle of links.
)

// notPlainParts maps the entries that show that a folder's files are not simply its data frame, to the reason.
var notPlainParts = map[string]string{
	"_delta_log": "is a Delta Lake table, whose files also hold deleted rows: write the table as plain Parquet",
	".hoodie":    "is a Hudi table, whose files also hold deleted rows: write the table as plain Parquet",
	"_temporary": "has the folder _temporary, so it is still being written, or its writer failed: write it again",
}

// listFolder finds the parts in dir. Their order depends only on their names.
func listFolder(dir string) (*folder, error) {
	f := &folder{dir: dir}
	var files []string
	if err := f.walk("", &files); err != nil {
		return nil, err
	}
	slices.SortFunc(files, comparePaths)
	var parquet, text, others []string
	for _, name := range files {
		switch is, err := f.isParquet(name); {
		case err != nil:
			return nil, err
		case strings.HasSuffix(name, ".metadata.json"):
			return nil, errors.New("is an Iceberg table, whose files also hold deleted rows: write the table as plain Parquet")
		case is:
			parquet = append(parquet, name)
		case textPart.MatchString(path.Base(name)):
			text = append(text, name)
		default:
			others = append(others, name)
		}
	}
	switch {
	case len(parquet) > 0 && len(text) > 0:
		return nil, fmt.Errorf("is a folder with both %s and %s: name one file, or keep the parts of one table in it", parquet[0], text[0])
	case len(parquet)+len(text) == 0:
		return nil, errors.New("is a folder without Parquet or CSV files: name one file")
	case len(others) > 0:
		f.notes = append(f.notes, "files that are not Parquet or CSV are left out: "+list(others, 3))
	}
	f.parts = append(parquet, text...)
	if err := cmp.Or(f.keepTrainingSplit(), f.checkComplete(), f.findKeys()); err != nil {
		return nil, err
	}
	f.notes = append(f.notes, fmt.Sprintf("the parts, %d in all, are read in this order: %s", len(f.parts), list(f.parts, 3)))
	return f, nil
}

// textPart matches the names of parts that are not Parquet. It includes .parquet so that a damaged part is reported.
var textPart = regexp.MustCompile(`(?i)\.(csv|tsv|part|parquet)(\.\w+)?$|^part-\d+[^.]*(\.gz)?$`)

// walk adds the files below the subfolder sub. It skips the markers and checksums that writers put beside the parts.
func (f *folder) walk(sub string, files *[]string) error {
	if strings.Count(sub, "/") >= maxDepth {
		return fmt.Errorf("has folders more than %d levels deep, such as %s: name the folder of one table", maxDepth, sub)
	}
	entries, err := os.ReadDir(f.path(sub))
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := e.Name()
		if why, ok := notPlainParts[name]; ok {
			return errors.New(why)
		}
		if name[0] == '.' || name[0] == '_' && !strings.Contains(name, "=") {
			continue
		}
		name = path.Join(sub, name)
		info, err := os.Stat(f.path(name)) // The cache of Hugging Face consists of links.
		switch {
		case err != nil:
		case len(*files) >= maxParts:
			err = fmt.Errorf("has more than %d files: name the folder of one table", maxParts)
		case info.IsDir():
			err = f.walk(name, files)
		case info.Mode().IsRegular() && (info.Size() > 0 || strings.HasSuffix(name, ".parquet")): // An empty CSV part has no rows.
			*files = append(*files, name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *folder) path(name string) string { return filepath.Join(f.dir, filepath.FromSlash(name)) }

// isParquet reports whether a file starts like Parquet.
func (f *folder) isParquet(name string) (bool, error) {
	file, err := os.Open(f.path(name))
	if err != nil {
		return false, err
	}
	defer file.Close() // The file is only read.
	return startsParquet(bufio.NewReaderSize(file, 16)), nil
}

var digitRuns = regexp.MustCompile(`\d+`)

// comparePaths orders names so that part.2 precedes part.10.
func comparePaths(a, b string) int {
	pad := func(digits string) string { return fmt.Sprintf("%020s", digits) }
	return cmp.Or(strings.Compare(digitRuns.ReplaceAllStringFunc(a, pad), digitRuns.ReplaceAllStringFunc(b, pad)), strings.Compare(a, b))
}

// splitName finds the split of a data set in a path such as data/train-00000-of-00002.parquet or test/0.parquet.
var splitName = regexp.MustCompile(`(?:^|[/_.-])(train|test|validation|valid|val|dev|eval)(?:ing)?[/_.-]`)

// keepTrainingSplit leaves out all other parts if the folder has both training and test data.
func (f *folder) keepTrainingSplit() error {
	var training, others []string
	splits := map[string]bool{}
	for _, name := range f.parts {
		split := ""
		if m := splitName.FindStringSubmatch(name); m != nil && !strings.Contains(name, "=") {
			split, splits[m[1]] = m[1], true
		}
		if split == "train" {
			training = append(training, name)
		} else {
			others = append(others, name)
		}
	}
	switch {
	case len(splits) < 2:
		return nil
	case len(training) == 0:
		return fmt.Errorf("is a folder with several splits of a data set, such as %s: name the file or folder of one", list(others, 3))
	}
	f.parts, f.notes = training, append(f.notes, "only the split train is read, without "+list(others, 3))
	return nil
}

var numberedPart = regexp.MustCompile(`^(.*)-\d+-of-(\d+)\b`)

// checkComplete refuses parts with names such as train-00000-of-00003 if some of them are absent.
func (f *folder) checkComplete() error {
	found := map[string]int{}
	for _, name := range f.parts {
		if m := numberedPart.FindStringSubmatch(name); m != nil {
			found[m[1]]++
		}
	}
	for _, name := range f.parts {
		if m := numberedPart.FindStringSubmatch(name); m != nil {
			if want, _ := strconv.Atoi(m[2]); found[m[1]] != want {
				return fmt.Errorf("has %d parts like %s, and their names say %d: download the folder again", found[m[1]], name, want)
			}
		}
	}
	return nil
}

// findKeys sets the partition columns, which all parts must share.
func (f *folder) findKeys() error {
	f.keys, _ = partition(f.parts[0])
	for _, name := range f.parts {
		if keys, _ := partition(name); !slices.Equal(keys, f.keys) {
			return fmt.Errorf("has parts that are partitioned differently, %s and %s: name the folder of one table", f.parts[0], name)
		}
	}
	return nil
}

// partition returns the columns and cells that the folders of a part stand for, as in year=2024/town=Le%20Mans.
func partition(part string) (keys, cells []string) {
	unescape := func(s string) string {
		if plain, err := url.PathUnescape(s); err == nil {
			return plain
		}
		return s
	}
	for name := range strings.SplitSeq(path.Dir(part), "/") {
		if key, cell, ok := strings.Cut(name, "="); ok {
			if cell == "__HIVE_DEFAULT_PARTITION__" {
				cell = ""
			}
			keys, cells = append(keys, unescape(key)), append(cells, unescape(cell))
		}
	}
	return keys, cells
}
