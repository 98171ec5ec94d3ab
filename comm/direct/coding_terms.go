package direct

import (
	"bytes"
	"crypto/subtle"
	"fmt"
	"strconv"
	"strings"
	"time"

	"tributary/internal/core/coding"
)

// A job's terms of coding come with its access tokens, and end with them. The endpoint tells a client that decodes:
//
//	CODE JOB SUBMISSION VERSIONS BYTES   the client's terms for the job
//	CODE JOB                             the job has none any more

// Coding holds the terms under which the two ends of a connection code a job's tensors. The zero value keeps them raw.
type Coding struct {
	Server, Worker coding.Terms
	Meter          *coding.Meter // counts the job's tensors at the endpoint; may be nil
}

// codingOf returns the coding that was last granted with a token, and when.
func (p *passes) codingOf(m member, token string) (Coding, time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s := p.members[sessionOf(m, token)]; s != nil && subtle.ConstantTimeCompare([]byte(s.token), []byte(token)) == 1 {
		return s.coding, s.heard
	}
	return Coding{}, time.Time{}
}

// tellTerms gives both ends of the connection the current terms of the jobs for which the client has shown a token.
func (c *client) tellTerms() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.decodes || c.link.coding == nil {
		return
	}
	due, granted := map[string]Coding{}, map[string]time.Time{}
	for job := range c.told {
		due[job] = Coding{}
	}
	for m, token := range c.shown {
		job := strings.TrimSuffix(m.job, filesSuffix)
		if terms, at := c.endpoint.passes.codingOf(m, token); at.After(granted[job]) {
			due[job], granted[job] = terms, at
		}
	}
	for job, terms := range due {
		switch w := terms.Worker; {
		case terms == c.told[job]:
		case terms == Coding{}:
			delete(c.told, job)
			c.link.coding.Forbid(job)
			c.link.put("CODE "+job, nil)
		default:
			c.told[job] = terms
			c.link.coding.Allow(job, terms.Server, terms.Meter)
			c.link.put(fmt.Sprintf("CODE %s %d %d %d", job, w.Submission, w.Versions, w.Bytes), nil)
		}
	}
}

// takeTerms handles a CODE line.
func (l *link) takeTerms(args []byte) error {
	f := bytes.Fields(args)
	if l.coding == nil || len(f) != 1 && len(f) != 4 {
		return errProtocol
	}
	if len(f) == 1 {
		l.coding.Forbid(string(f[0]))
		return nil
	}
	submission, err1 := strconv.ParseUint(string(f[1]), 10, 64)
	most, err2 := strconv.ParseInt(string(f[3]), 10, 64)
	if err1 != nil || err2 != nil {
		return errProtocol
	}
	l.coding.Allow(string(f[0]), coding.Terms{Submission: submission, Versions: size(f[2]), Bytes: most}, nil)
	return nil
}
