package ctl

import (
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
)

// Poll is the request of a steering process.
type Poll struct {
	Submission protocol.SubmissionID `json:"submission"`
	Reply      *round.Reply          `json:"reply,omitempty"` // its latest answer, which the coordinator may have had before
}

// Steering is the coordinator's answer to a [Poll].
type Steering struct {
	Question *round.Question `json:"question,omitempty"` // nil if the job has none at present
	State    watch.State     `json:"state"`
	Reason   string          `json:"reason,omitempty"`  // why the job has stopped or halted
	Refusal  string          `json:"refusal,omitempty"` // why repeating the poll cannot help
}
