// Package exact keeps the numbers in a user's settings as they were written, so that Python code receives 1.0 as a float
// and a large integer with all its digits. A number is a float64 if JSON then writes it back alike, and otherwise a
// json.Number.
package exact

import (
	"bytes"
	"encoding/json"
	"math"
	"strconv"
	"strings"
)

// Number returns the value of a decimal number. float says that it was written with a fraction or an exponent.
func Number(text string, float bool) any {
	x, _ := strconv.ParseFloat(text, 64) // An overflow gives an infinity, which has no JSON and is refused there.
	switch {
	case !float && math.Abs(x) >= 1<<53:
		return json.Number(text)
	case float && x == math.Trunc(x) && math.Abs(x) < 1e21: // JSON writes larger ones with an exponent.
		return json.Number(strconv.FormatFloat(x, 'f', 1, 64))
	}
	return x
}

// Decode parses a JSON object.
func Decode(text []byte) (settings map[string]any, err error) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	err = d.Decode(&settings)
	return Replace(settings, func(n json.Number) any { return Number(string(n), strings.ContainsAny(string(n), ".eE")) }), err
}

// Floats returns a copy of settings in which every number is a float64.
func Floats(settings map[string]any) map[string]any {
	return Replace(settings, func(n json.Number) any { x, _ := n.Float64(); return x })
}

// Replace returns a copy of settings in which the result of f replaces each json.Number, at any depth.
func Replace(settings map[string]any, f func(json.Number) any) map[string]any {
	if settings == nil {
		return nil
	}
	out := make(map[string]any, len(settings))
	for key, v := range settings {
		out[key] = replace(v, f)
	}
	return out
}

func replace(v any, f func(json.Number) any) any {
	switch v := v.(type) {
	case json.Number:
		return f(v)
	case map[string]any:
		return Replace(v, f)
	case []any:
		out := make([]any, len(v))
		for i, x := range v {
			out[i] = replace(x, f)
		}
		return out
	}
	return v
}
