// Package docs holds the documents. Its tests keep them true to the code where
// a machine can tell.
package manual

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"tributary/comm"
	"tributary/internal/core/ledger"
	"tributary/internal/server/prom"
	"tributary/internal/test/pagetest"
)

// pages are the documents by path from here.
func pages(t *testing.T) map[string]string {
	out := map[string]string{}
	for _, pattern := range []string{"*.md", "reference/*.md", "research/*.md", "internals/*.md", "../*.md"} {
		names, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range names {
			out[n] = read(t, n)
		}
	}
	return out
}

func read(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

var (
	fence   = regexp.MustCompile("(?s)\n *```.*?\n *```")
	link    = regexp.MustCompile(`\[([^\]\[]*)\]\(([^()\s]+)\)`)
	goName  = regexp.MustCompile("^`(?:[A-Za-z_]\\w*\\.)?([A-Za-z_]\\w*)`$")
	heading = regexp.MustCompile(`(?m)^#+ +(.*)$`)
)

// Every relative link leads to a file or folder of this repository, and its
// anchor to a heading there. A link from a Go name leads to a file
// that defines the name.
func TestLinks(t *testing.T) {
	n := 0
	for page, text := range pages(t) {
		for _, m := range link.FindAllStringSubmatch(fence.ReplaceAllString(text, ""), -1) {
			if strings.Contains(m[2], ":") { // of another site
				continue
			}
			n++
			if err := checkLink(page, m[1], m[2]); err != nil {
				t.Errorf("%s: [%s](%s): %v", page, m[1], m[2], err)
			}
		}
	}
	if n < 50 {
		t.Errorf("only %d links found", n)
	}
}

func checkLink(page, text, target string) error {
	path, anchor, _ := strings.Cut(target, "#")
	file := page
	if path != "" {
		file = filepath.Join(filepath.Dir(page), path)
	}
	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	if strings.HasPrefix(filepath.ToSlash(file), "../..") {
		return errors.New("outside of the repository")
	}
	if info.IsDir() {
		return nil
	}
	b, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if anchor != "" && !anchors(string(b))[anchor] {
		return errors.New("no such heading")
	}
	if m := goName.FindStringSubmatch(text); m != nil && m[1] != "json" && strings.HasSuffix(file, ".go") {
		return checkDefines(b, m[1])
	}
	return nil
}

// checkDefines returns an error unless the Go source defines name as its package, a function, method, type, field,
// or top-level variable or constant.
func checkDefines(source []byte, name string) error {
	file, err := parser.ParseFile(token.NewFileSet(), "", source, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	defined := []*ast.Ident{file.Name}
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.FuncDecl:
			defined = append(defined, node.Name)
			return false
		case *ast.ValueSpec:
			defined = append(defined, node.Names...)
			return false
		case *ast.FuncType:
			return false
		case *ast.TypeSpec:
			defined = append(defined, node.Name)
		case *ast.Field:
			defined = append(defined, node.Names...)
		}
		return true
	})
	if !slices.ContainsFunc(defined, func(id *ast.Ident) bool { return id.Name == name }) {
		return fmt.Errorf("the file does not define %s", name)
	}
	return nil
}

var notInAnchor = regexp.MustCompile(`[^\p{L}\p{N} _-]`)

// anchors are the headings of a page as GitHub names them.
func anchors(text string) map[string]bool {
	out := map[string]bool{}
	for _, m := range heading.FindAllStringSubmatch(fence.ReplaceAllString(text, ""), -1) {
		out[strings.ReplaceAll(strings.ToLower(notInAnchor.ReplaceAllString(m[1], "")), " ", "-")] = true
	}
	return out
}

// A check that cannot fail is not a check.
func TestLinksCanFail(t *testing.T) {
	for _, c := range [][2]string{{"a page", "no-such-page.md"}, {"a part", "jobs.md#no-such-part"}, {"`noSuchName`", "../internal/core/ledger/ledger.go"}, {"`Errorf`", "../internal/core/ledger/ledger.go"}, {"away", "../../.."}} {
		if checkLink("jobs.md", c[0], c[1]) == nil {
			t.Errorf("[%s](%s) was not noticed", c[0], c[1])
		}
	}
	if err := checkLink("jobs.md", "`State.Apply`", "../internal/core/ledger/ledger.go"); err != nil {
		t.Error(err)
	}
}

func mustHave(t *testing.T, page, text string) {
	t.Helper()
	if !strings.Contains(read(t, page), text) {
		t.Errorf("docs/%s lacks %q", page, text)
	}
}

func TestSubjects(t *testing.T) {
	for _, s := range []string{
		strings.Replace(comm.ShardSubject("JOB", 77, "FROM"), "77", "SHARD", 1), comm.WorkerSubject("JOB", "WORKER"), comm.ParamsSubject("JOB"),
		comm.CoordSubject("JOB", "FROM"), comm.DecisionsSubject("JOB"),
	} {
		mustHave(t, "internals/protocol.md", "| `"+s+"` |")
	}
}

// Keys of the authority, as package store makes them.
func TestKeys(t *testing.T) {
	keys := read(t, "../internal/server/store/keys.go")
	for form, doc := range map[string]string{
		`NodePrefix = "node."`: "node.NODE", `JobPrefix  = "job."`: "job.JOB", `"ledger." + job`: "ledger.JOB",
		`"worker.%s.%s"`: "worker.JOB.WORKER", `"history." + job`: "history.JOB",
	} {
		if !strings.Contains(keys, form) {
			t.Errorf("internal/server/store/keys.go no longer has %s; docs/internals/protocol.md must follow", form)
		}
		mustHave(t, "internals/protocol.md", "| `"+doc+"` |")
	}
}

func TestEndpoints(t *testing.T) {
	found := regexp.MustCompile(`\{"(\w+)", n\.\w+\}`).FindAllStringSubmatch(read(t, "../internal/server/node/control.go"), -1)
	if len(found) < 4 {
		t.Fatalf("found the endpoints %q", found)
	}
	for _, m := range found {
		mustHave(t, "internals/protocol.md", "| `"+m[1]+"` |")
	}
}

func TestDecisions(t *testing.T) {
	for _, f := range reflect.VisibleFields(reflect.TypeFor[ledger.Decision]()) {
		if f.Anonymous {
			continue
		}
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		mustHave(t, "internals/protocol.md", "| `"+name+"` |")
	}
	f, err := parser.ParseFile(token.NewFileSet(), "../internal/core/ledger/ledger.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	ast.Inspect(f, func(x ast.Node) bool {
		if s, ok := x.(*ast.ValueSpec); ok && len(s.Values) == 1 {
			if id, ok := s.Type.(*ast.Ident); ok && id.Name == "Kind" {
				n++
				mustHave(t, "internals/protocol.md", "| `"+strings.Trim(s.Values[0].(*ast.BasicLit).Value, `"`)+"` |")
			}
		}
		return true
	})
	if n < 7 {
		t.Errorf("found %d kinds of decision", n)
	}
}

// docs/reference/metrics.md has what is exported.
func TestMetrics(t *testing.T) {
	var b strings.Builder
	b.WriteString("# Metrics\n\nAll Prometheus metrics of `tributary serve`, `broker` and `run --machines LIST --web`. Those of a job have the label `job_name`.\n" +
		"[Monitoring](../monitoring.md) says how to scrape them.\n\n| name | type | other labels | |\n| --- | --- | --- | --- |\n")
	for _, m := range prom.All {
		labels := []string{}
		for _, l := range m.Labels {
			if l != prom.Label {
				labels = append(labels, "`"+l+"`")
			}
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", m.Name, m.Type, strings.Join(labels, ", "), m.Help)
	}
	pagetest.Keep(t, "reference/metrics.md", b.String())
}

// Every design rule that the code cites by number has a row.
func TestRules(t *testing.T) {
	text := read(t, "internals/architecture.md")
	for n := 1; n <= 20; n++ {
		if !strings.Contains(text, fmt.Sprintf("\n| C%d | **", n)) {
			t.Errorf("docs/internals/architecture.md has no row for C%d", n)
		}
	}
}
