package main

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// guard is a condition under which a function returns early.
type guard struct {
	id, line                  int
	file, function, condition string
}

// label names the guard in the output.
func (g guard) label() string { return "\t" + g.function + "\t" + g.condition + "\t" }

// switchSource is added to the package. It makes the guard that MUTANT names false, and appends the ID of each guard
// that is true to the file MUTANT_HITS.
const switchSource = `package %s

import (
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
)

var (
	mutantID, _   = strconv.Atoi(os.Getenv("MUTANT"))
	mutantHits, _ = os.OpenFile(os.Getenv("MUTANT_HITS"), os.O_WRONLY|os.O_APPEND, 0)
	mutantSeen    [%d + 1]atomic.Bool
)

func mutantKeeps(id int) bool {
	if mutantHits != nil && !mutantSeen[id].Load() && !mutantSeen[id].Swap(true) {
		fmt.Fprintln(mutantHits, id)
	}
	return id != mutantID
}
`

// instrument writes copies of a package's files into scratch, in which each guard has a switch. It returns the guards,
// whose IDs begin at 1, and the argument for go build -overlay.
func instrument(folder, scratch string) (guards []guard, overlay string, err error) {
	pkg, err := build.ImportDir(folder, 0)
	if err != nil {
		return nil, "", err
	}
	sources := map[string][]byte{}
	for _, name := range pkg.GoFiles {
		if sources[name], guards, err = addSwitches(filepath.Join(folder, name), guards); err != nil {
			return nil, "", err
		}
	}
	sources["mutant_switch.go"] = fmt.Appendf(nil, switchSource, pkg.Name, len(guards))
	copies := map[string]string{}
	for name, source := range sources {
		copies[name] = filepath.Join(scratch, name)
		if err := os.WriteFile(copies[name], source, 0o600); err != nil {
			return nil, "", err
		}
	}
	overlay = filepath.Join(scratch, "overlay.json")
	text, _ := json.Marshal(map[string]any{"Replace": copies}) // Strings always encode.
	return guards, overlay, os.WriteFile(overlay, text, 0o600)
}

var errorCheck = regexp.MustCompile(`^[\w.]*[eE]rr != nil$`)

// addSwitches returns a file's source with switches, and appends its guards. A condition keeps its side effects.
func addSwitches(path string, guards []guard) (changed []byte, _ []guard, err error) {
	source, err := os.ReadFile(path)
	if err != nil {
		return nil, nil, err
	}
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, path, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, nil, err
	}
	inserted := map[int]string{} // by offset
	for _, declaration := range file.Decls {
		function, ok := declaration.(*ast.FuncDecl)
		if !ok {
			continue
		}
		for _, condition := range earlyReturns(function) {
			from, to := positions.Position(condition.Pos()), positions.Position(condition.End())
			text := strings.Join(strings.Fields(string(source[from.Offset:to.Offset])), " ")
			if errorCheck.MatchString(text) {
				continue
			}
			guards = append(guards, guard{id: len(guards) + 1, file: path, line: from.Line, function: function.Name.Name, condition: text})
			inserted[from.Offset] = "("
			inserted[to.Offset] = fmt.Sprintf(") && mutantKeeps(%d)", len(guards))
		}
	}
	for offset, b := range source {
		changed = append(append(changed, inserted[offset]...), b)
	}
	return changed, guards, nil
}

// earlyReturns returns the conditions of the if statements, and of the cases of switches without a tag, that end with
// a return.
func earlyReturns(function *ast.FuncDecl) (conditions []ast.Expr) {
	for node := range ast.Preorder(function) {
		switch n := node.(type) {
		case *ast.IfStmt:
			if returns(n.Body.List) {
				conditions = append(conditions, n.Cond)
			}
		case *ast.SwitchStmt:
			for _, statement := range n.Body.List {
				if clause := statement.(*ast.CaseClause); n.Tag == nil && returns(clause.Body) {
					conditions = append(conditions, clause.List...)
				}
			}
		}
	}
	return conditions
}

func returns(block []ast.Stmt) bool {
	if len(block) == 0 {
		return false
	}
	_, ok := block[len(block)-1].(*ast.ReturnStmt)
	return ok
}
