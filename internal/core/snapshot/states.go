package snapshot

import (
	"fmt"
	"strconv"
	"strings"
)

// StatePiece locates a section that holds a piece of a rank's or client's state. The body of a state, and a head that is
// too long for one message, are saved in such sections.
type StatePiece struct {
	State   string // the name of the section that would hold a short head, such as "rank/3"
	Body    bool   // The piece belongs to the body, and not to the head.
	At, Len uint64 // the offset of the piece, and the length of the whole head or body, in bytes
}

// Name returns the name of the section, such as "rank/3/body/1048576/5000000".
func (p StatePiece) Name() string {
	part := "head"
	if p.Body {
		part = "body"
	}
	return fmt.Sprintf("%s/%s/%d/%d", p.State, part, p.At, p.Len)
}

// StatePieceOf parses the name of a section, and reports whether it holds a piece of a state.
func StatePieceOf(name string) (p StatePiece, ok bool) {
	if !strings.HasPrefix(name, "rank") && !strings.HasPrefix(name, "client/") {
		return p, false
	}
	fields := strings.Split(name, "/")
	if len(fields) != 5 || fields[2] != "head" && fields[2] != "body" {
		return p, false
	}
	at, atErr := strconv.ParseUint(fields[3], 10, 63)
	length, lenErr := strconv.ParseUint(fields[4], 10, 63)
	return StatePiece{fields[0] + "/" + fields[1], fields[2] == "body", at, length}, atErr == nil && lenErr == nil
}
