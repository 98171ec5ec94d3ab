package manual

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/test/pagetest"
)

// messageSources are the files that declare what processes send to each other.
var messageSources = []string{"comm/wire/*", "comm/direct/key", "internal/core/ledger/*", "internal/core/replica/input",
	"internal/server/roster/beat", "internal/server/ctl/*", "internal/server/store/lease", "cmd/internal/bridge/federation/site_parcels"}

// Processes of one [wire.Version] trust each other's messages, so those must not change while the number stays.
func TestMessagesKeepTheirVersion(t *testing.T) {
	name, now := fmt.Sprintf("%s/messages-%d.txt", testdata, wire.Version), describeMessages(t)
	pinned, err := os.ReadFile(name)
	if err != nil && *pagetest.Update { // The flag never rewrites the file of a version.
		pinned, err = []byte(now), os.WriteFile(name, []byte(now), 0o644)
	}
	if err != nil {
		t.Fatalf("%v: go test ./internal/test/manual -run %s -update writes it", err, t.Name())
	}
	if string(pinned) != now {
		t.Errorf("the messages have changed: raise wire.Version, unless no release has version %d yet. "+
			"Then delete %s, and run go test ./internal/test/manual -run %s -update\ngone:\n%snew:\n%s",
			wire.Version, strings.TrimPrefix(name, "../"), t.Name(), linesOnlyIn(string(pinned), now), linesOnlyIn(now, string(pinned)))
	}
}

func linesOnlyIn(a, b string) string {
	others := slices.Collect(strings.Lines(b))
	return strings.Join(slices.DeleteFunc(slices.Collect(strings.Lines(a)), func(l string) bool { return slices.Contains(others, l) }), "")
}

// describeMessages lists the header fields of each kind, all encoded fields of structs, and all enumerations.
func describeMessages(t *testing.T) string {
	var lines []string
	for kind, use := range wire.Uses[1:] {
		lines = append(lines, fmt.Sprintf("kind %02d: %s\n", kind+1, use.Fields))
	}
	for _, pattern := range messageSources {
		names, _ := filepath.Glob("../" + pattern + ".go")
		if len(names) == 0 {
			t.Fatalf("no file matches %s", pattern)
		}
		for _, name := range slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			for node := range ast.Preorder(file) {
				if what, parts := declaredIn(node); len(parts) > 0 {
					lines = append(lines, fmt.Sprintf("%s.%s: %s\n", file.Name, what, strings.Join(parts, ", ")))
				}
			}
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

// declaredIn returns a struct's name and its fields with a tag, or the type and the members of a group of typed constants.
func declaredIn(node ast.Node) (what string, parts []string) {
	switch n := node.(type) {
	case *ast.TypeSpec:
		if s, ok := n.Type.(*ast.StructType); ok {
			for _, f := range s.Fields.List {
				if f.Tag != nil {
					_, key, _ := strings.Cut(strings.TrimRight(f.Tag.Value, "\"`"), `"`)
					parts = append(parts, strings.Split(key, ",")[0]+" "+types.ExprString(f.Type))
				}
			}
		}
		return n.Name.Name, parts
	case *ast.GenDecl:
		if n.Tok != token.CONST || n.Specs[0].(*ast.ValueSpec).Type == nil {
			return "", nil
		}
		for _, spec := range n.Specs {
			v := spec.(*ast.ValueSpec)
			part := v.Names[0].Name
			if len(v.Values) > 0 {
				part += " = " + types.ExprString(v.Values[0])
			}
			parts = append(parts, part)
		}
		return types.ExprString(n.Specs[0].(*ast.ValueSpec).Type), parts
	}
	return "", nil
}
