package training

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"time"

	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/base/shm"
	"tributary/job"
)

// HostVariable is the environment variable in which `tributary run` gives its scripts the address of its [Host].
const HostVariable = "TRIBUTARY_RUN_WORKER"

// Sharing says how a script reaches the workers that its launcher holds. The zero value means that it holds none.
type Sharing struct {
	Host    string `json:"-"`       // the path of the host's Unix socket
	Process int    `json:"process"` // the script's number on this machine
	Access  string `json:"access"`  // how the script reaches its cluster; see [HostOptions.Connect]
}

// handover is what a script's child tells the host once it has found or created the job. It follows the descriptors of
// the script's socket and memory. The host then answers the request "open" and all later ones.
type handover struct {
	Protocol int             `json:"protocol"`
	Sharing  Sharing         `json:"sharing"`
	Open     json.RawMessage `json:"open"` // the script's request
	Record   []byte          `json:"record"`
	Made     bool            `json:"made"`
	Workers  int             `json:"workers"` // the number of processes that the script expects to start with
	// FoundEnded is that field of the script's [membership].
	FoundEnded bool    `json:"found_ended"`
	Warning    *string `json:"warning"`

	Journal     attach.Journal `json:"journal"`
	StepTimeout *time.Duration `json:"step_timeout"`
}

// hostNotice is a line from the host to a script's child. The first accepts or refuses the script, and the second says
// that the script has left.
type hostNotice struct {
	Refusal string `json:"refusal,omitempty"`
}

// whyNotShared returns the reason why each process of the machine has its own worker in a job, or "" if they share one.
func (m Machines) whyNotShared(s *job.Spec) string {
	switch {
	case !s.HasBundles():
		return cmp.Or(s.WhyNoBundle(m.Bundle), "it was created without bundles, and they would change its result")
	case s.Workers > m.Count && s.Bundle*m.Processes <= m.Bundle:
		return fmt.Sprintf("it was created for %d workers with bundles of %d", s.Workers, s.Bundle)
	}
	return ""
}

// handOver passes the script to its launcher's host if it can share a worker, and reports whether the host took it.
func (s *Session) handOver(rec *job.Record, described *job.Spec, q *OpenRequest, made bool) bool {
	if s.Sharing.Host == "" || q.nodes { // Nodes have no gradients that a machine could sum.
		return false
	}
	if why := s.Machines.whyNotShared(rec.Spec); why != "" {
		if s.Sharing.Process == 0 {
			s.Conn.Warn(fmt.Sprintf("job %q has one worker per process, so each process sends its own gradients: %s", rec.Name, why))
		}
		return false
	}
	record, err := rec.Encode()
	if err == nil {
		s.hosted, err = s.dialHost(&handover{Protocol: attach.Protocol, Sharing: s.Sharing, Open: s.Conn.Line(), Record: record, Made: made,
			Workers: described.Workers, FoundEnded: s.membership.foundEnded, Warning: s.Conn.PendingWarning(),
			Journal: s.Journal, StepTimeout: s.StepTimeout})
	}
	if err != nil {
		s.Conn.Warn(fmt.Sprintf("job %q: this process cannot use its launcher's worker, so it computes whole bundles of %d ranks or waits as a spare: %v",
			rec.Name, rec.Spec.Bundle, err))
	}
	return err == nil
}

// hostConn is a child's connection to the host that serves its script.
type hostConn struct {
	*net.UnixConn
	notices *json.Decoder
}

// dialHost sends the script's socket, its memory and h to the host, and waits until the host has accepted them.
func (s *Session) dialHost(h *handover) (*hostConn, error) {
	socket, err := s.Conn.UnixSocket()
	if err != nil {
		return nil, err
	}
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: s.Sharing.Host})
	if err != nil {
		return nil, err
	}
	c := &hostConn{conn, json.NewDecoder(conn)}
	var answer hostNotice
	if err = cmp.Or(shm.SendFile(conn, socket), shm.SendFile(conn, s.Conn.Memory.File), json.NewEncoder(conn).Encode(h)); err == nil {
		err = c.notices.Decode(&answer)
	}
	if answer.Refusal != "" {
		err = errors.New(answer.Refusal)
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	socket.Close() // The host has its own copy.
	return c, nil
}

// wait returns when the script has left the host. If ctx ends first, because the script has died, it tells the host by
// closing the connection.
func (c *hostConn) wait(ctx context.Context) error {
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if err := c.notices.Decode(new(hostNotice)); err != nil && ctx.Err() == nil {
		return errors.New("tributary run, which holds this machine's worker, has ended: start it again, and the job resumes")
	}
	return nil
}
