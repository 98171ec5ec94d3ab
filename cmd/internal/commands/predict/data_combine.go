package predict

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"tributary/cmd/internal/local/rundir"
	"tributary/internal/builtin/dataset"
)

// combine saves the schema that the pooled rows of several sites would have, from the sites' own schemas.
func (c *DataCmd) combine() error {
	sites, err := c.readSchemas()
	if err != nil {
		return err
	}
	if c.Public {
		return errors.New("--public does not combine schemas, because those of sites describe protected rows: write the schema from one file of public or invented rows")
	}
	if flags := c.tableFlags(); len(flags) > 0 {
		return fmt.Errorf("%s is for a table, and %s is a schema: use it where each site writes its schema", strings.Join(flags, ", "), c.File)
	}
	if c.Out == "" {
		return fmt.Errorf("%s is a schema, and no table: name a file for the combined schema with -o", c.File)
	}
	combined, err := dataset.CombineSchemas(sites...)
	if err != nil {
		return err
	}
	summary := fmt.Sprintf("%d rows in %d schemas, %s", combined.Rows(), len(sites), combined.Schema.ShapeLine())
	return c.save(combined, c.wording(nil).text(summary), combined.Schema.LabelDoubt())
}

// readSchemas reads the sites' schemas. The error has a line for each file that cannot be used.
func (c *DataCmd) readSchemas() (sites []*dataset.SiteSchema, err error) {
	var errs []error
	files := c.files()
	for i, path := range files {
		if path == "-" {
			path = os.Stdin.Name()
		}
		site, err := dataset.ReadSiteSchema(path)
		if slices.ContainsFunc(files[:i], func(earlier string) bool { return rundir.SameFile(earlier, path) }) {
			err = fmt.Errorf("%s is named twice, and its rows would count twice: name each site once", path)
		}
		sites, errs = append(sites, site), append(errs, err)
	}
	return sites, errors.Join(errs...)
}

// tableFlags returns the given flags that say how a table is read.
func (c *DataCmd) tableFlags() (given []string) {
	for flag, set := range map[string]bool{
		"--format": c.Format != "", "--label": c.Label != "", "--separator": c.Separator != "", "--decimal": c.Decimal != "",
		"--missing": c.Missing != "", "--ignore": len(c.Ignore) > 0, "--words": len(c.Words) > 0, "--sheet": c.Sheet != "",
		"--zero-based": c.ZeroBased != "", "--regression": c.Regression, "--scaling": c.Scaling != "", "--split": c.Split != "",
		"--numbers": len(c.Numbers) > 0, "--alike": len(c.Alike) > 0, "--encoding": c.Encoding != "",
	} {
		if set {
			given = append(given, flag)
		}
	}
	slices.Sort(given)
	return given
}
