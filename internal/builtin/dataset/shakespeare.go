package dataset

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	// window is how many characters the next one is predicted from.
	window = 8
	// testEvery thins the test part out: neighbours say nearly the same.
	testEvery = 16
	maxText   = 64 << 20
	maxChars  = 1 << 10 // different ones
)

// text has examples that would take window×classes numbers each if they were written
// out: character i is known from the before[i] characters in front of it.
type text struct {
	chars  []uint16 // classes, role by role
	at     []int32  // example → its character
	before []uint8
	kinds  int // of characters
}

// gather overwrites x with examples: a place for each character of the window, the
// last one nearest, with a 1 for what stands there.
func (t *text) gather(indices []int, dim int, x []float32) {
	clear(x[:len(indices)*dim])
	for i, k := range indices {
		row, at := x[i*dim:(i+1)*dim], int(t.at[k])
		for b := 1; b <= int(t.before[k]); b++ {
			row[(window-b)*t.kinds+int(t.chars[at-b])] = 1
		}
	}
}

// readPlay reads a play: speeches apart by empty lines, each below a line with the
// speaker and a colon. What a role says, in all its speeches, is one text and belongs
// to one owner; its last fifth is for testing. Each character but the first is an
// example, to be predicted from those before it. Where a role ends and another begins
// nothing runs over.
func readPlay(open opener, name string) (*Set, error) {
	roles, err := readRoles(open)
	if err != nil {
		return nil, err
	}
	all := map[rune]bool{}
	for _, r := range roles {
		for _, c := range r {
			all[c] = true
		}
	}
	if len(all) < 2 || len(all) > maxChars {
		return nil, fmt.Errorf("%d different characters, want 2 to %d", len(all), maxChars)
	}
	var chars []rune
	for c := range all {
		chars = append(chars, c)
	}
	slices.Sort(chars)
	class, schema := map[rune]uint16{}, &Schema{Format: "text", Columns: []Column{{Max: 1, Features: window * len(chars)}}}
	for i, c := range chars {
		class[c] = uint16(i)
		schema.Classes = append(schema.Classes, string(c))
	}
	t := &text{kinds: len(chars)}
	train := &Examples{Name: name, Dim: window * len(chars), Classes: len(chars), text: t}
	rest, from := &text{kinds: len(chars)}, []int{}
	test := &Examples{Name: name, Dim: train.Dim, Classes: train.Classes}
	for owner, r := range roles {
		start, n := len(t.chars), utf8.RuneCountInString(r)
		for _, c := range r {
			at := len(t.chars) - start
			t.chars = append(t.chars, class[c])
			switch {
			case at == 0:
			case at < n-n/5:
				t.at, t.before = append(t.at, int32(start+at)), append(t.before, uint8(min(at, window)))
				train.Y, train.Owner = append(train.Y, int32(class[c])), append(train.Owner, int32(owner))
			case at%testEvery == 0:
				rest.at, rest.before = append(rest.at, int32(start+at)), append(rest.before, uint8(min(at, window)))
				test.Y, from = append(test.Y, int32(class[c])), append(from, len(from))
			}
		}
	}
	rest.chars = t.chars
	train.N, test.N = len(train.Y), len(test.Y)
	if train.N == 0 || test.N == 0 {
		return nil, errors.New("too short to set a fifth of what roles say aside")
	}
	test.X = make([]float32, test.N*test.Dim)
	rest.gather(from, test.Dim, test.X)
	return &Set{Train: train, Test: test, Schema: schema}, nil
}

// readRoles is all that each role says, in the order in which they come on.
func readRoles(open opener) ([]string, error) {
	f, err := open()
	if err != nil {
		return nil, err
	}
	defer f.Close() // only read
	tooLong := fmt.Errorf("more than %d MiB of text", maxText>>20)
	if file, ok := f.(readCloser); ok && largerThan(file.Closer, maxText) {
		return nil, tooLong
	}
	b, err := io.ReadAll(io.LimitReader(f, maxText+1))
	switch {
	case err != nil:
		return nil, err
	case len(b) > maxText:
		return nil, tooLong
	case !utf8.Valid(b):
		return nil, errors.New("is not UTF-8 text")
	}
	var says []*strings.Builder
	number, now := map[string]int{}, -1
	for speech := range strings.SplitSeq(strings.ReplaceAll(string(b), "\r\n", "\n"), "\n\n") {
		speech = strings.Trim(speech, "\n")
		if who, words, _ := strings.Cut(speech, "\n"); strings.HasSuffix(who, ":") {
			i, known := number[who]
			if !known {
				i = len(says)
				number[who] = i
				says = append(says, &strings.Builder{})
			}
			now, speech = i, words
		}
		if now >= 0 && speech != "" {
			says[now].WriteString(speech)
			says[now].WriteByte('\n')
		}
	}
	if len(says) == 0 {
		return nil, errors.New("no line with a speaker and a colon above a speech: is this a play?")
	}
	roles := make([]string, len(says))
	for i, s := range says {
		roles[i] = s.String()
	}
	return roles, nil
}
