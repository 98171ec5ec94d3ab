package exact

import (
	"encoding/json"
	"reflect"
	"testing"
)

// Numbers keep their type and their digits when settings are decoded and encoded again.
func TestRoundTrip(t *testing.T) {
	for _, text := range []string{
		`{"float":1.0,"int":1,"negative":-2.0,"rate":0.001,"text":"1.0"}`,
		`{"large":9007199254740993,"larger":-123456789012345678901234567890}`,
		`{"list":[1,2.0,{"inner":3.0}],"none":null,"wide":1e+21}`,
	} {
		settings, err := Decode([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := json.Marshal(settings); err != nil || string(got) != text {
			t.Errorf("%s is encoded as %s, %v", text, got, err)
		}
	}
}

func TestFloats(t *testing.T) {
	settings, err := Decode([]byte(`{"a":1.0,"b":[{"c":1e3}]}`))
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]any{"a": 1.0, "b": []any{map[string]any{"c": 1000.0}}}
	if got := Floats(settings); !reflect.DeepEqual(got, want) {
		t.Errorf("Floats returns %#v, want %#v", got, want)
	}
	if settings["a"] != json.Number("1.0") {
		t.Errorf("Floats has changed its argument to %#v", settings)
	}
}
