package coord

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

// A part refers only to the parts that [Coordinator] lists before it, and no code assigns a field through such a
// reference.
func TestPartsOwnTheirState(t *testing.T) {
	var names []string
	later := map[reflect.Type]bool{reflect.TypeFor[*Coordinator](): true}
	whole := reflect.TypeFor[Coordinator]()
	for i := whole.NumField() - 1; i >= 0; i-- {
		part := whole.Field(i)
		if part.Type.Kind() != reflect.Pointer {
			continue
		}
		for f := range part.Type.Elem().Fields() {
			if later[f.Type] {
				t.Errorf("%v refers to %v, which comes after it", part.Type, f.Type)
			}
		}
		later[part.Type] = true
		names = append(names, part.Name)
	}

	foreign := regexp.MustCompile(`^\w+\.(` + strings.Join(names, "|") + `)\.`)
	paths, _ := filepath.Glob("*.go")
	positions := token.NewFileSet()
	for _, path := range paths {
		file, err := parser.ParseFile(positions, path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			for _, target := range assignedBy(node) {
				if text := types.ExprString(target); foreign.MatchString(text) {
					t.Errorf("%v assigns %s: call a method of that part", positions.Position(node.Pos()), text)
				}
			}
		}
	}
}

func assignedBy(node ast.Node) []ast.Expr {
	switch s := node.(type) {
	case *ast.AssignStmt:
		return s.Lhs
	case *ast.IncDecStmt:
		return []ast.Expr{s.X}
	}
	return nil
}
