package board

import (
	"bytes"
	"encoding/json"
	"slices"

	"tributary/comm"
)

// everybody is the reader of a message for all boards.
const everybody = "all"

// The kinds of messages.
const (
	kindHello  = "hello"  // asks for the notes of a topic
	kindNote   = "note"   // replaces the caller's note
	kindResult = "result" // carries a small result
	kindAsk    = "ask"    // asks for the piece of a result that begins at At
	kindPiece  = "piece"  // answers kindAsk
)

// Key names the result that one caller has computed for one batch.
type Key struct {
	Caller string `json:"caller"`
	Batch  int    `json:"batch"`
}

// message travels as a line of JSON, which its data follows.
type message struct {
	Kind  string `json:"kind"`
	From  string `json:"from"` // the sending board
	Topic string `json:"topic"`
	Key
	At   int  `json:"at,omitempty"`
	Last bool `json:"last,omitempty"` // This piece ends the result.

	to   string
	data []byte
}

func (m message) encode() []byte {
	line, _ := json.Marshal(m) // Strings and integers always encode.
	return slices.Concat(line, []byte{'\n'}, m.data)
}

// decode reports whether b is a message. The message's data shares memory with b.
func decode(b []byte) (m message, ok bool) {
	line, data, _ := bytes.Cut(b, []byte{'\n'})
	if json.Unmarshal(line, &m) != nil {
		return m, false
	}
	m.data = data
	return m, m.At >= 0 && m.From != everybody && comm.ValidToken(m.From) == nil
}
