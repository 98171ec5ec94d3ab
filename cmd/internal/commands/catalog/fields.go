package catalog

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"tributary/cmd/internal/frontend/cli"
	"tributary/job/jobfile"
)

// FieldsCmd explains the fields of a job file.
type FieldsCmd struct {
	Prefix string `arg:"" optional:"" help:"Only fields that begin with this, such as optimizer.schedule; if none does, those that mention it."`
	JSON   bool   `name:"json" help:"Print JSON."`
}

// Run prints the fields.
func (c *FieldsCmd) Run() error {
	if c.JSON {
		return c.print(os.Stdout)
	}
	return c.print(cli.Out)
}

func (c *FieldsCmd) print(w io.Writer) error {
	all := matching(jobfile.Fields(), strings.TrimSuffix(c.Prefix, "."))
	if i := strings.LastIndex(c.Prefix, "."); len(all) == 0 && i > 0 {
		return fmt.Errorf("no field of a job begins with %q; tributary fields %s lists those around it", c.Prefix, c.Prefix[:i])
	}
	if len(all) == 0 {
		return fmt.Errorf("no field of a job begins with %q or mentions it", c.Prefix)
	}
	if c.JSON {
		return json.NewEncoder(w).Encode(all)
	}
	for _, f := range all {
		if can := f.OnResume(); can != "" {
			f.Range += " (can change on resume: " + can + ")"
		}
		if _, err := fmt.Fprintf(w, "%s: %s\n    %s\n    %s\n", f.Path, f.Default, f.Range, f.Meaning); err != nil {
			return err
		}
	}
	return nil
}

// matching returns the fields that begin with prefix or, if there are none, the fields that mention it.
func matching(all []jobfile.Field, prefix string) []jobfile.Field {
	begins := slices.DeleteFunc(slices.Clone(all), func(f jobfile.Field) bool { return !strings.HasPrefix(f.Path, prefix) })
	if len(begins) > 0 {
		return begins
	}
	word := strings.ToLower(prefix)
	return slices.DeleteFunc(all, func(f jobfile.Field) bool {
		return !strings.Contains(strings.ToLower(f.Path+" "+f.Range+" "+f.Meaning), word)
	})
}
