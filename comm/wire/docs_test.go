package wire

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"tributary/internal/base/role"
	"tributary/internal/test/pagetest"
)

const (
	page     = "../../docs/internals/messages.md"
	protocol = "../../docs/internals/protocol.md"
)

// tables returns the rows of the page's tables as trimmed cells.
func tables(t *testing.T) (rows [][]string) {
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(string(text), "\n") {
		if !strings.HasPrefix(line, "| ") {
			continue
		}
		cells := strings.Split(strings.Trim(line, "| "), "|")
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		rows = append(rows, cells)
	}
	return rows
}

// wants reports unless some row begins with the given cells.
func wants(t *testing.T, rows [][]string, cells ...string) {
	t.Helper()
	for _, r := range rows {
		if len(r) > len(cells) && reflect.DeepEqual(r[:len(cells)], cells) {
			return
		}
	}
	t.Errorf("docs/internals/messages.md has no row | %s |", strings.Join(cells, " | "))
}

// constants are the names of the constants of a type in a file of this
// package, in order. Blank ones are "_".
func constants(t *testing.T, file, typ string) (names []string) {
	f, err := parser.ParseFile(token.NewFileSet(), file, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range f.Decls {
		g, ok := d.(*ast.GenDecl)
		if !ok || g.Tok != token.CONST {
			continue
		}
		if id, ok := g.Specs[0].(*ast.ValueSpec).Type.(*ast.Ident); !ok || id.Name != typ {
			continue
		}
		for _, s := range g.Specs {
			for _, n := range s.(*ast.ValueSpec).Names {
				names = append(names, n.Name)
			}
		}
	}
	return names
}

// meanings are the comments of the header's fields, by name.
func meanings(t *testing.T) map[string]string {
	f, err := parser.ParseFile(token.NewFileSet(), "header.go", nil, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	of := map[string]string{}
	for _, x := range f.Scope.Lookup("Header").Decl.(*ast.TypeSpec).Type.(*ast.StructType).Fields.List {
		of[x.Names[0].Name] = strings.TrimSpace(x.Comment.Text())
	}
	return of
}

// part replaces the table of a page that follows a heading.
func part(t *testing.T, text, heading, table string) string {
	at := strings.Index(text, "\n## "+heading+"\n")
	if at < 0 {
		t.Fatalf("%s has no heading %s", page, heading)
	}
	at += strings.Index(text[at:], "\n| ") + 1
	return text[:at] + table + text[at+strings.Index(text[at:], "\n\n")+1:]
}

// The tables of header fields and kinds on the page are those of the code, and agree.
func TestPage(t *testing.T) {
	meaning, kinds := meanings(t), constants(t, "header.go", "Kind")
	fields := "| key | Go name | type | meaning | used by |\n| --- | --- | --- | --- | --- |\n"
	known := " "
	for f := range reflect.TypeFor[Header]().Fields() {
		key, _, _ := strings.Cut(f.Tag.Get("msgpack"), ",")
		known += key + " "
		var by []string
		for _, use := range Uses[1:] {
			if strings.Contains(" "+use.Fields+" ", " "+key+" ") {
				by = append(by, use.Name)
			}
		}
		for sender, keys := range map[string]string{"all": Common.Coordinator, "all of shards, and to them": Common.Shard, "all of workers": Common.Worker} {
			if strings.Contains(" "+keys+" ", " "+key+" ") && (sender == "all" || !strings.Contains(" "+Common.Coordinator+" ", " "+key+" ")) && (sender != "all of workers" || !strings.Contains(" "+Common.Shard+" ", " "+key+" ")) {
				by = append([]string{sender}, by...)
			}
		}
		if meaning[f.Name] == "" || len(by) == 0 {
			t.Errorf("Header.%s has no comment, or no kind uses it", f.Name)
		}
		fields += fmt.Sprintf("| `%s` | `%s` | %s | %s | %s |\n", key, f.Name, f.Type.Kind(), meaning[f.Name], strings.Join(by, ", "))
	}
	table := "| number | kind | from → to | fields | meaning and tail | answer |\n| --- | --- | --- | --- | --- | --- |\n"
	for n, use := range Uses {
		if n == 0 {
			continue
		}
		if use.Name != kinds[n] {
			t.Errorf("Uses[%s] is called %q", kinds[n], use.Name)
		}
		for _, key := range strings.Fields(use.Fields) {
			if !strings.Contains(known, " "+key+" ") {
				t.Errorf("%s has a field %s, which does not exist", use.Name, key)
			}
		}
		table += fmt.Sprintf("| %d | `%s` | %s | %s | %s | %s |\n", n, use.Name, use.Way, quoted(use.Fields), use.Says, cmp.Or(use.Answer, "–"))
	}
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	pagetest.Keep(t, page, part(t, part(t, string(text), "Header", fields), "Kinds", table))
}

func quoted(keys string) string {
	if keys == "" {
		return "–"
	}
	return "`" + keys + "`"
}

func TestCodesAreDocumented(t *testing.T) {
	rows := tables(t)
	names := constants(t, "code.go", "Code")
	if len(names) != int(numCodes)+1 || names[ErrHalted] != "ErrHalted" {
		t.Fatalf("found the codes %q", names)
	}
	for n, name := range names[:numCodes] {
		c := Code(n)
		wants(t, rows, strconv.Itoa(n), c.Error(), "`"+name+"`")
		retry := "no"
		if c.Retry() {
			retry = "yes"
		}
		if c == OK {
			retry = "–"
		}
		for _, r := range rows {
			if len(r) == 5 && r[2] == "`"+name+"`" && r[4] != retry {
				t.Errorf("docs/internals/messages.md says %q to a retry after %v, want %q", r[4], c, retry)
			}
		}
	}
}

func TestNumbersAreDocumented(t *testing.T) {
	rows := tables(t)
	for _, typ := range []string{"Encoding", "Level"} {
		names := constants(t, "header.go", typ)
		if len(names) == 0 {
			t.Errorf("found no %ss", typ)
		}
		for n, name := range names {
			wants(t, rows, strconv.Itoa(n), "`"+name+"`")
		}
	}
	for r := range role.NumRoles {
		wants(t, rows, strconv.Itoa(int(r)), "`"+r.String()+"`")
	}
	var text []byte
	for _, name := range []string{page, protocol} {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		text = append(text, b...)
	}
	for _, s := range []string{
		fmt.Sprintf("| 0–1 | magic | `%x %x`", magic0, magic1), fmt.Sprintf("| 2 | version | %d |", version),
		fmt.Sprintf("at most %d |", MaxHeaderBytes), fmt.Sprintf("| a header | %d KiB |", MaxHeaderBytes>>10),
		fmt.Sprintf("| a name | %d bytes |", MaxTokenBytes), fmt.Sprintf("| an error's text | %d KiB,", MaxTextBytes>>10),
		fmt.Sprintf("truncated at %d bytes", MaxTextBytes),
	} {
		if !strings.Contains(string(text), s) {
			t.Errorf("neither docs/internals/protocol.md nor docs/internals/messages.md has %q", s)
		}
	}
}
