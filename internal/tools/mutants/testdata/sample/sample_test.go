package sample

import "testing"

func TestClamp(t *testing.T) {
	if clamp(-1, nil) != 0 || clamp(5, nil) != 5 {
		t.Fail()
	}
}
