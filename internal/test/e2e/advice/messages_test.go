package advice

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// recommends matches a text that names a command, or that recommends a flag or a value of a job's field.
var recommends = regexp.MustCompile(`\btributary[ .](up|run|serve|broker|submit|nodes|jobs|status|web|explain|rules|fields|stop|resume|restore|delete|drain|` +
	`rebalance|model|decisions|data|predict|play|health|keys|tune|landscape|curvature|simulate|worker|checkpoint|doctor|export|backup)\b|\bworker run\b|--set \S|` +
	`\b(add|another|give|use|with|pass|set|try|raise|leave out) --[a-z]|\b(set|want|add|use|give|try) ` + "`?" + `[a-z_.]+: [^%]|\bwith (on_bad|[a-z]+\.[a-z_.]+): |settings=\{`)

// unread lists the folders and files whose strings are no messages of the product.
var unread = []string{"bin", "runs", "docs", "examples", "internal/base", "internal/sim/faults", "internal/test", "internal/tools",
	"python/tests", "cmd/internal/commands/bench",
	"job/jobfile/fields_table.go", "cmd/ps/main.go", "python/tributary/_base/messages.py"}

// message is a string of the source that recommends something. Parts that are computed appear as %s.
type message struct{ where, text string }

// findMessages returns the messages with advice in the Go and Python source below root.
func findMessages(t *testing.T, root fs.FS) (all []message) {
	t.Helper()
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		skip := err != nil || slices.Contains(unread, name) || name != "." && d.Name()[0] == '.'
		isGo := path.Ext(name) == ".go" && !strings.HasSuffix(name, "_test.go")
		switch {
		case skip && err == nil && d.IsDir():
			return fs.SkipDir
		case skip || !isGo && !(path.Ext(name) == ".py" && strings.HasPrefix(name, "python/tributary/")):
			return err
		}
		source, err := fs.ReadFile(root, name)
		add := func(line int, text string) {
			if text = strings.Join(strings.Fields(text), " "); recommends.MatchString(text) && !onlyName.MatchString(text) {
				all = append(all, message{name + ":" + strconv.Itoa(line), text})
			}
		}
		if err == nil && isGo {
			return goStrings(name, source, add)
		}
		pythonStrings(string(source), add)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// onlyName matches the bare name of a command, which processes and run folders are labelled with.
var onlyName = regexp.MustCompile(`^(tributary|worker)[ .]\w+$`)

// goStrings calls add for each string literal, or sum of strings, outside the tags of fields.
func goStrings(name string, source []byte, add func(line int, text string)) error {
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, name, source, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	var visit func(n ast.Node) bool
	var join func(e ast.Expr) string
	join = func(e ast.Expr) string {
		if x, ok := e.(*ast.BinaryExpr); ok && x.Op == token.ADD {
			return join(x.X) + join(x.Y)
		}
		if x, ok := e.(*ast.BasicLit); ok {
			text, _ := strconv.Unquote(x.Value) // Numbers give no text.
			return text
		}
		ast.Inspect(e, visit)
		return "%s"
	}
	visit = func(n ast.Node) bool {
		sum, isSum := n.(*ast.BinaryExpr)
		if _, isLiteral := n.(*ast.BasicLit); isLiteral || isSum && sum.Op == token.ADD {
			add(fset.Position(n.Pos()).Line, join(n.(ast.Expr)))
			return false
		}
		_, isField := n.(*ast.Field)
		return !isField
	}
	ast.Inspect(f, visit)
	return nil
}

var (
	pythonToken = regexp.MustCompile(`(?s)#[^\n]*|""".*?"""|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'`)
	pythonValue = regexp.MustCompile(`\{[\w.\[\]()' +*-]+(![rs])?(:[^{}]*)?\}`)
)

// pythonStrings calls add for each string that is no docstring. Like Python, it joins adjacent literals.
func pythonStrings(source string, add func(line int, text string)) {
	var joined string
	var start, end int
	flush := func() {
		add(1+strings.Count(source[:start], "\n"), pythonValue.ReplaceAllString(joined, "%s"))
		joined = ""
	}
	for _, at := range pythonToken.FindAllStringIndex(source, -1) {
		text := source[at[0]:at[1]]
		if text[0] == '#' || strings.HasPrefix(text, `"""`) {
			continue
		}
		if gap := strings.TrimSpace(source[end:at[0]]); gap != "" && gap != "f" {
			flush()
			start = at[0]
		}
		joined += text[1 : len(text)-1]
		end = at[1]
	}
	flush()
}
