package federation

import (
	"encoding/json"
	"math"
	"strings"
	"testing"

	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/bridge/training"
	"tributary/internal/core/watch"
	"tributary/measure"
)

// receive passes a reply with the given head and lengths of its other parts through terms.
func receive(terms *replyTerms, head string, model, mean, attached uint64) (remoteReply, error) {
	parts, err := terms.room([]uint64{uint64(len(head)), model, mean, attached})
	if err != nil {
		return remoteReply{}, err
	}
	copy(parts[headPart], head)
	return terms.decode(parts)
}

func correctedTerms() *replyTerms {
	return &replyTerms{trains: true, corrected: true, trained: make([]float32, 3), mean: make([]float32, 3), attachment: 100}
}

func TestBadReplies(t *testing.T) {
	const sound = `{"examples":2,"steps":1}`
	for _, c := range []struct {
		head                  string
		model, mean, attached uint64
		want                  string
	}{
		{sound, 12, 12, 100, ""},
		{sound, 0, 12, 0, ""},
		{sound, 12, 12, 101, "the limit is 100"},
		{sound, 12, 12, math.MaxUint64, "the limit is 100"},
		{sound, 16, 12, 0, "a vector of 16 bytes"},
		{sound, 12, 0, 0, "lacks the mean"},
		{strings.Repeat(" ", maxReplyHead) + sound, 12, 12, 0, "its metrics take"},
		{"", 12, 12, 0, "not the JSON"},
		{`{"examples":0,"steps":1}`, 12, 12, 0, "0 examples"},
		{`{"examples":1.5,"steps":1}`, 12, 12, 0, "1.5 examples"},
		{`{"examples":2}`, 12, 12, 0, "0 steps"},
		{`{"examples":2,"steps":1,"loss":1e308}`, 12, 12, 0, "a loss of"},
	} {
		_, err := receive(correctedTerms(), c.head, c.model, c.mean, c.attached)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.50q with %d, %d and %d bytes: got %v, want %q", c.head, c.model, c.mean, c.attached, err, c.want)
		}
	}
	if _, err := receive(&replyTerms{}, `{"examples":2}`, 12, 0, 0); err == nil {
		t.Error("an evaluation may bring a model")
	}
}

// A reply that is accepted must not end the run when its round is recorded.
func FuzzSiteReply(f *testing.F) {
	f.Add(`{"examples":2,"steps":1,"loss":0.5,"metrics":{"a":1},"lists":{"b":[1,2]},"row_shapes":{"b":[2]},"stored":true}`, uint64(12), uint64(12), uint64(5))
	f.Add(`{"examples":2,"steps":1,"metrics":{"a":-1e308},"lists":{"b":[1e308]},"row_shapes":{"b":[0,-1]}}`, uint64(0), uint64(12), uint64(0))
	f.Add(`{"failed":true,"reason":"raised \u001b[2J"}`, uint64(0), uint64(0), uint64(0))
	f.Fuzz(func(t *testing.T, head string, model, mean, attached uint64) {
		reply, err := receive(correctedTerms(), head, model, mean, attached)
		if err != nil {
			return
		}
		if reply.Failed {
			if !measure.ValidName(reply.Reason) || reply.Stored {
				t.Errorf("the failure %+v is accepted", reply)
			}
			return
		}
		answer := (&parent{Core: &training.Core{Conn: attach.NewConn(nil, nil, nil)}}).trimmed(reply.callResult)
		var round watch.Round
		round.SetFit([]measure.Answer{answer, answer})
		if _, err := json.Marshal(round); err != nil || answer.Check() != nil || attached > 100 {
			t.Errorf("the reply %+v is accepted, and its round is recorded with the error %v", reply, err)
		}
	})
}
