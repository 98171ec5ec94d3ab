package main

import (
	"bytes"
	"os/exec"
	"strings"
	"testing"
)

func TestWrite(t *testing.T) {
	list := exec.Command("go", "list", "-deps", "-json=Dir,Standard,Module", "tributary/cluster/gossip")
	packages, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := write(&out, bytes.NewReader(packages)); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"==== github.com/hashicorp/memberlist v", "Mozilla Public License", "==== github.com/miekg/dns v"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q among the notices", want)
		}
	}
	if strings.Contains(out.String(), "gonum") {
		t.Error("notices of a module that is not in it")
	}
	if err := write(&out, strings.NewReader("")); err == nil {
		t.Error("a failed `go list` gives no error")
	}
}
