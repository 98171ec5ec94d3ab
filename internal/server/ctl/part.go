package ctl

import (
	"context"
	"encoding/json"
)

// PartRequest is the JSON header line of a request to upload or check one shard's part of a job's initial checkpoint,
// before the job exists. The bytes of a piece, if any, follow it.
type PartRequest struct {
	Job   string `json:"job"`
	First string `json:"first"` // digest of the job's initial parameters
	Shard int    `json:"shard"`
	Piece int    `json:"piece,omitempty"`
	Bytes int64  `json:"bytes,omitempty"` // total size of the part
}

// PartSums is a server's reply with the checksums of the checkpoint pieces that it already has, starting at the
// requested piece.
type PartSums struct {
	Sums []uint32 `json:"sums"`
}

// PartSealed is a server's reply on whether an uploaded checkpoint part is complete and on disk (Whole), or still being
// verified (Busy).
type PartSealed struct {
	Whole bool `json:"whole"`
	Busy  bool `json:"busy,omitempty"`
}

// PartDraft is a server's reply with the path of an empty file, into which a submitter on its host may write the part.
type PartDraft struct {
	Path string `json:"path"`
}

// MaxSums is the maximum number of checksums in one [PartSums] reply. A disk reads that many pieces in about a second.
const MaxSums = 256

// AskPart sends the request named what about a part of an initial checkpoint to a node, with q as its header and data
// as its payload. It decodes the reply into out.
func AskPart(ctx context.Context, ask Requester, node, what string, q PartRequest, data []byte, out any) error {
	req, err := json.Marshal(q)
	if err != nil {
		return err
	}
	return ask(ctx, node, what, append(append(req, '\n'), data...), out)
}
