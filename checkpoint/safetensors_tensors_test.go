package checkpoint

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFindChecksTensorsAgainstTheirBytes(t *testing.T) {
	tensors := []Tensor{{"ids", "I64", []int{1}}, {"rows", "BF16", []int{1, 2}}}
	if _, _, err := SafetensorsHeaderOf(append(tensors, tensors[0]), nil); err == nil {
		t.Error("two tensors may have one name")
	}
	head, size, err := SafetensorsHeaderOf(tensors, map[string]string{"step": "3"})
	if err != nil || size != 12 {
		t.Fatalf("%d bytes of data: %v", size, err)
	}
	for _, c := range []struct{ old, with, want string }{
		{"", "", "{rows BF16 [1 2]} abcd at 3"},
		{"rows", "cols", `no tensor "rows"`},
		{"BF16", "BOOL", "not supported"},
		{"[1,2]", "[2,2]", "copy the file again"},
		{"abcd", "abc", "copy the file again"},
	} {
		path := filepath.Join(t.TempDir(), "model")
		content := strings.Replace(string(head)+"12345678abcd", c.old, c.with, 1)
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		f, err := OpenTensors(path)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		tensor, r, err := f.Find("rows")
		got := fmt.Sprint(err)
		if err == nil {
			data, _ := io.ReadAll(r)
			got = fmt.Sprintf("%v %s at %s", tensor, data, f.Meta["step"])
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("with %q for %q: got %s, want %s", c.with, c.old, got, c.want)
		}
	}
}
