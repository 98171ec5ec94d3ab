package protocol

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestVersions(t *testing.T) {
	own := OwnVersions()
	if got := ReadVersions(own.String()); got != own {
		t.Errorf("%v reads as %v", own, got)
	}
	// What programs said that had no versions: their lease, and nothing in Join.
	for _, text := range []string{"{}", "", "rubbish", `{"wire":"x"}`} {
		if got := ReadVersions(text); got != silent {
			t.Errorf("%q reads as %v, want %v", text, got, silent)
		}
	}
	newer := own
	newer.Federated++
	if err := newer.Check("server a", "this program", false); err != nil {
		t.Errorf("numerics of federated jobs count in others: %v", err)
	}
	want := fmt.Sprintf("server a has numerics version %d and this program version %d: upgrade this program", newer.Federated, own.Federated)
	if err := newer.Check("server a", "this program", true); err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
	older := own
	older.Wire--
	want = fmt.Sprintf("worker w has protocol version %d and the servers version %d: upgrade worker w", older.Wire, own.Wire)
	if err := older.Check("worker w", "the servers", false); err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestVersionsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../docs/internals/protocol.md")
	if err != nil {
		t.Fatal(err)
	}
	own := OwnVersions()
	for name, v := range map[string][2]int{"wire": {own.Wire, silent.Wire}, "numerics": {own.Numerics, silent.Numerics}, "federated": {own.Federated, silent.Federated}} {
		row := ""
		for line := range strings.Lines(string(page)) {
			if row == "" && strings.HasPrefix(line, "| `"+name+"` | ") {
				row = line
			}
		}
		if !strings.HasPrefix(row, fmt.Sprintf("| `%s` | %d | ", name, v[0])) || !strings.HasSuffix(row, fmt.Sprintf(" | %d |\n", v[1])) {
			t.Errorf("docs/internals/protocol.md has the row %q for versions %v", row, v)
		}
	}
}
