package ctl

import (
	"time"

	"tributary/checkpoint"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/table"
)

// HoldTime is how long a server keeps a reader's checkpoint files open after its last request.
const HoldTime = time.Minute

// FileRequest is a request about the files of one checkpoint. The first request of a reader makes the server open all
// files that it has of that checkpoint.
type FileRequest struct {
	Reader     string                `json:"reader"` // a random name
	Job        string                `json:"job"`
	Submission protocol.SubmissionID `json:"submission"`
	ledger.Part
	Seal uint32 `json:"seal,omitempty"` // The server refuses to read a file with another seal.

	// A request file-read names either sections or the offset of a piece.
	Sections []int            `json:"sections,omitempty"`
	Rows     *table.Selection `json:"rows,omitempty"` // what to send of a table's sections
	At       int64            `json:"at,omitempty"`
}

// HeldFile describes a file that a server keeps open. A list of them is the reply to file-hold.
type HeldFile struct {
	Shard int    `json:"shard"`
	Size  int64  `json:"size"`
	Seal  uint32 `json:"seal"`
}

// FileIndex is the reply to file-index. While Busy, the server has verified only Done bytes, and the reader asks again.
type FileIndex struct {
	Sections []checkpoint.Entry `json:"sections,omitempty"`
	Busy     bool               `json:"busy,omitempty"`
	Done     int64              `json:"done,omitempty"`
}

// Binary is a reply that is sent as it is, and not as JSON.
type Binary []byte
