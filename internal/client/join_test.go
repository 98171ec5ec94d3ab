package client

import (
	"strings"
	"testing"
)

func TestJoinWithoutConnection(t *testing.T) {
	if _, err := Join(t.Context(), Options{Job: "j", Worker: "w"}); err == nil || !strings.Contains(err.Error(), "no connection") {
		t.Errorf("got %v", err)
	}
}

// A worker does not work with older servers, and says which program to upgrade.
func TestOlderServers(t *testing.T) {
	x := newScript(t, nil)
	if err := x.s.open(nil, ""); err == nil || !strings.HasSuffix(err.Error(), "upgrade the server") {
		t.Errorf("got %v", err)
	}
}
