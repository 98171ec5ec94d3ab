package training

import (
	"cmp"
	"encoding/json"
	"slices"

	"tributary/internal/base/arguments"
)

// The parent sends its options as they were typed. Their secrets end here: scripts and experiments compare options by
// [arguments.Key], and store and show them as [arguments.Stored].

// storedForms maps the keys of options to their stored forms.
type storedForms map[string]string

// keysOf returns the keys of options, and their stored forms.
func keysOf(options []string) ([]string, storedForms) {
	keys, forms := make([]string, len(options)), storedForms{}
	for i, option := range options {
		stored := arguments.Stored(option)
		keys[i] = arguments.Key(stored)
		forms[keys[i]] = stored
	}
	return keys, forms
}

// of returns the stored form of an option, or else its key.
func (f storedForms) of(key string) string { return cmp.Or(f[key], key) }

// UnmarshalJSON decodes a script, and removes the secrets from its options.
func (s *script) UnmarshalJSON(text []byte) error {
	type plain script
	if err := json.Unmarshal(text, (*plain)(s)); err != nil {
		return err
	}
	for _, option := range s.Options {
		s.masked = append(s.masked, arguments.Masked(option))
	}
	s.Options, s.forms = keysOf(s.Options)
	return nil
}

// decode reads a stored experiment of any release since 0.4.0.
func (e *experiment) decode(text []byte) error {
	err := json.Unmarshal(text, e)
	e.Options, e.forms = keysOf(e.Options)
	return err
}

// encode returns the stored form of an experiment that the script s has joined.
func (e *experiment) encode(s *script) []byte {
	stored := *e
	stored.Options = slices.Clone(e.Options)
	for i, key := range e.Options {
		stored.Options[i] = cmp.Or(e.forms[key], s.forms.of(key))
	}
	text, _ := json.Marshal(stored) // Strings always encode.
	return text
}
