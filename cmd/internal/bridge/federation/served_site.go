package federation

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"time"

	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/bridge/sitelink"
	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/job"
	"tributary/job/plan"
	"tributary/worker"
)

// servedSite answers the calls of a script that is the job's server. The user's code runs in the parent.
type servedSite struct {
	parent *parent
	link   *sitelink.Link
	number int
	lanes  *lanes      // It has one lane, and the attachments follow its memory.
	states *siteStates // nil if the client cannot keep a state
}

// joinScript takes part in a job whose server is a script, and writes the final parameters to shared memory.
func (p *parent) joinScript(ctx context.Context, q *clientRequest) (err error) {
	if q.SiteKeys != nil {
		return attach.ErrUsage.Errorf("the server of job %q is a script, which would see this site's updates unmasked: "+
			"a site with key= joins only a job with secure_sum, which tributary.submit creates", q.Name)
	}
	link, text, err := sitelink.Join(ctx, sitelink.LinkOptions{Conn: p.Control, Job: q.Name, Site: p.Name, Number: q.Client,
		Replace: q.Replace, Patience: p.Patience, OnWait: p.Conn.Waiting})
	if err != nil {
		return linkError(q.Name, err)
	}
	s := &servedSite{parent: p, link: link}
	defer func() { err = errors.Join(err, s.close(err)) }()
	if err := s.open(ctx, q, text); err != nil {
		return fmt.Errorf("job %q: %w", q.Name, err)
	}
	link.Accept()
	for final := false; !final && err == nil; {
		var next *sitelink.Call
		if next, err = link.Next(ctx); err == nil {
			final, err = s.answer(ctx, next)
		}
	}
	return linkError(q.Name, err)
}

// linkError gives an error of a link the kind that the same event has in a submitted job.
func linkError(name string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, sitelink.ErrReplaced):
		err = client.ErrReplaced
	case errors.Is(err, sitelink.ErrOtherRun):
		err = attach.ErrOther.Wrap(err)
	case errors.Is(err, wire.ErrForbidden):
		err = attach.ErrUsage.Wrap(err)
	}
	return fmt.Errorf("job %q: %w", name, err)
}

// open lets the parent compare its model with the job that the script's greeting describes.
func (s *servedSite) open(ctx context.Context, q *clientRequest, text []byte) error {
	p := s.parent
	var g greeting
	if err := json.Unmarshal(text, &g); err != nil {
		return fmt.Errorf("the script has sent a malformed greeting: %w", err)
	}
	if g.Record == nil {
		return attach.ErrUsage.Errorf("its server runs a Flower app: join it with tributary flower site")
	}
	p.script = g.Script
	rec, err := job.DecodeRecord(g.Record)
	if err != nil {
		return err
	}
	pipe, err := plan.CompileAlone(rec)
	if err != nil {
		return err
	}
	if err := p.checkJob(ctx, rec); err != nil {
		return err
	}
	if err := checkCorrects(rec.Spec, q.Corrects); err != nil {
		return err
	}
	run, number := s.link.Seat()
	s.number = number
	if q.StateDir != "" {
		s.states = newSiteStates(q, run, p.Name)
	}
	s.lanes, err = newLanes(p, 1, pipe.Layout.P)
	return err
}

// close tells the script the cause if the parent has ended the site with the error ended.
func (s *servedSite) close(ended error) error {
	var cause string
	if failed := (*worker.SiteError)(nil); errors.As(ended, &failed) {
		cause = failed.Reason
	}
	err := s.link.CloseFor(cause) // It must be first, because the link reads replies from the lane's memory.
	if s.lanes != nil {
		err = errors.Join(err, s.lanes.close())
	}
	return err
}

// answer replies to a call, and reports whether it was the last one.
func (s *servedSite) answer(ctx context.Context, next *sitelink.Call) (final bool, err error) {
	var head remoteCall
	parts, lane := next.Parts, s.lanes.all[0]
	if len(parts) != parcelParts || json.Unmarshal(parts[headPart], &head) != nil || len(parts[modelPart]) != 4*len(lane.params) {
		return false, errors.New("the script has sent a malformed call")
	}
	copy(attach.Raw(lane.params), parts[modelPart])
	switch head.Method {
	case methodFinal:
		s.link.Reply(next)
		s.parent.Monitor.NoteEnded()
		return true, s.parent.writeParams(lane.params)
	case "fit", "evaluate":
		reply, err := s.run(ctx, &head, parts)
		if err == nil {
			s.link.Reply(next, reply...)
		}
		return false, err
	}
	return false, fmt.Errorf("the script calls the unknown method %.40q", head.Method)
}

// run lets the client train or evaluate, and returns the parts of the reply.
func (s *servedSite) run(ctx context.Context, head *remoteCall, parts [][]byte) (_ [][]byte, err error) {
	var reply remoteReply
	c, err := s.callOf(head, parts)
	if err != nil {
		return nil, err
	}
	if s.states != nil {
		if c.State, reply.LostState, err = s.states.beginRemote(head.States); err != nil {
			return nil, stateError(err)
		}
	}
	lane := s.lanes.all[0]
	s.parent.spec.Timeouts.Step = head.Timeout
	stop := s.limitTime(head.Round)
	reply.callResult, err = lane.call(ctx, c, lane.params)
	stop()
	if err != nil && (reply.Ends || !errors.Is(err, errCallFailed)) {
		return nil, err
	}
	if reply.Stored && s.states != nil {
		if err := s.states.commitRemote(head.States); err != nil {
			return nil, stateError(err)
		}
	}
	return s.partsOf(&c, reply, parts[modelPart])
}

// callOf returns the call for the parent, and puts the call's shift and attachment into shared memory.
func (s *servedSite) callOf(head *remoteCall, parts [][]byte) (c call, err error) {
	c = call{Method: head.Method, Client: s.number, Round: head.Round}
	config := json.NewDecoder(bytes.NewReader(head.Config))
	config.UseNumber() // The parent gets the numbers as they were written.
	if err := config.Decode(&c.Config); err != nil {
		return c, fmt.Errorf("the script has sent a malformed config: %w", err)
	}
	if corrector := s.lanes.all[0].corrector; corrector != nil && head.Method == "fit" {
		if len(parts[correctionPart]) != 4*len(corrector.shift) {
			return c, errors.New("the script has sent a malformed correction")
		}
		copy(attach.Raw(corrector.shift), parts[correctionPart])
		c.Correction = new(corrector.asked)
		c.Correction.Pull = head.Pull
	}
	c.Attachment, err = s.parent.writeAttachment(len(s.lanes.memory), parts[attachmentPart])
	return c, err
}

// partsOf returns the parts of the reply to c, whose model was given.
func (s *servedSite) partsOf(c *call, reply remoteReply, given []byte) (parts [][]byte, err error) {
	parts = make([][]byte, parcelParts)
	if lane := s.lanes.all[0]; c.Method == "fit" && !reply.Failed {
		if !bytes.Equal(attach.Raw(lane.trained), given) { // They are equal if the result has other shapes.
			parts[modelPart] = attach.Raw(lane.trained)
		}
		if c.Correction != nil {
			parts[correctionPart] = attach.Raw(lane.corrector.mean)
		}
		if parts[attachmentPart], err = s.parent.readAttachment(c.Attachment.At, reply.AttachmentBytes); err != nil {
			return nil, err
		}
	}
	kept := s.parent.trimmed(reply.callResult)
	reply.Metrics = kept.Metrics
	reply.Lists = kept.Lists
	maps.DeleteFunc(reply.RowShapes, func(name string, _ []int) bool { return kept.Lists[name] == nil })
	parts[headPart], err = json.Marshal(reply)
	return parts, err
}

// limitTime ends the parent if timeouts.step passes before stop is called.
func (s *servedSite) limitTime(round uint64) (stop func() bool) {
	p := s.parent
	limit := p.StepLimit(p.spec)
	if limit == 0 {
		return func() bool { return false }
	}
	return time.AfterFunc(limit, func() {
		p.Monitor.OnStall(client.Stall{Step: max(round, 1) - 1, Rank: s.number, Held: limit, Limit: limit, TimedOut: true})
	}).Stop
}
