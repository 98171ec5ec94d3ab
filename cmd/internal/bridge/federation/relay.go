package federation

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/bridge/sitelink"
	"tributary/cmd/internal/bridge/training"
	"tributary/internal/base/pieces"
	"tributary/job"
)

// relay carries the messages of a Flower app's server to its sites, and their replies back. It has no rounds and no
// model: the parent decides what to send and how long to wait (python/tributary/_flower/sites.py).
type relay struct {
	parent   *parent
	names    []string
	maxReply job.Bytes
	hub      *sitelink.Hub
	status   *relayStatus
	calls    context.Context // It ends with the parent, or when another server takes the job's name.

	latest  []chan struct{}            // by site; it is closed when the site's latest message has ended
	cancels map[int]context.CancelFunc // by the number of each message whose reply the parent lacks

	mu      sync.Mutex // guards arrived
	arrived []relayReply
	bell    chan struct{} // It has a value if arrived has grown.
}

type relayReply struct {
	number  int
	data    []byte
	refusal error
}

// relayOperations lists the requests of a Flower app's server.
func relayOperations(s *training.Session) attach.Operations {
	r := &relay{parent: &parent{Core: s.Core, session: s}, cancels: map[int]context.CancelFunc{}, bell: make(chan struct{}, 1)}
	isOpen := func(op string) error {
		if r.hub == nil {
			return attach.ErrUsage.Errorf("%q must follow relay_open", op)
		}
		return nil
	}
	return attach.Operations{
		"relay_open": attach.Do(r.open, s.NeedsAdmin("tributary flower server")),
		"relay_send": attach.Do(r.send, isOpen),
		"relay_next": attach.Ask(r.next, isOpen),
		"relay_drop": attach.Do(r.drop, isOpen),
		"relay_end":  attach.Ask(r.end, isOpen),
		"relay_site": withCalls(s, (*parent).joinRelay, s.NeedsCluster),
	}
}

// relayGreeting is the first parcel to each site.
type relayGreeting struct {
	Flower json.RawMessage `json:"flower"` // It passes unchanged from the server's parent to the site's.
}

type relayOpenRequest struct {
	Name     string          `json:"name"` // of the job
	Run      uint64          `json:"run"`  // see [sitelink.HubOptions.Run]
	Sites    []string        `json:"sites"`
	Greeting json.RawMessage `json:"greeting"`
	Dir      string          `json:"dir"` // the study's folder
	MaxReply int64           `json:"max_reply"`
}

// relayPatience is how long the end of a study waits for a site that is unreachable.
const relayPatience = 10 * time.Second

// inFlowerTerms rewrites the messages that a relay shares with run_server.
var inFlowerTerms = strings.NewReplacer(
	"among the sites of run_server: use a name from its argument sites=, or append this one there and resume the run", "among the server's --sites: use one of those names",
	"a running run_server has", "a running server has", "end that script", "end that server", "its script", "its server",
	`pass one, such as name="clinic-a"`, "pass --name, or the site's own --creds",
)

// flowerError returns err with its kind, in the terms of the command flower.
func flowerError(err error) error {
	if err == nil || inFlowerTerms.Replace(err.Error()) == err.Error() {
		return err
	}
	return attach.ErrUsage.Errorf("%s", inFlowerTerms.Replace(err.Error()))
}

func (r *relay) open(ctx context.Context, q *relayOpenRequest) error {
	if err := checkSiteNames(q.Sites); err != nil {
		return attach.ErrUsage.Errorf("--%v", err)
	}
	greeting, err := json.Marshal(relayGreeting{q.Greeting})
	if err != nil {
		return err
	}
	claimant := &siteServer{remoteSites: remoteSites{parent: r.parent}}
	claimant.calls, claimant.fail = context.WithCancelCause(ctx)
	if err := claimant.claim(ctx, q.Name); err != nil {
		return flowerError(err)
	}
	r.hub, err = sitelink.Listen(sitelink.HubOptions{Conn: r.parent.Control, Job: q.Name, Run: q.Run, Sites: q.Sites, Greeting: greeting})
	if err != nil {
		return err
	}
	r.calls, r.names, r.maxReply = claimant.calls, q.Sites, job.Bytes(q.MaxReply)
	r.latest = make([]chan struct{}, len(q.Sites))
	r.status = newRelayStatus(q.Dir, q.Sites)
	r.status.report(r.hub.News())
	go func() {
		defer r.hub.Close() // It fails only if the connection has ended.
		r.hub.Report(r.calls, r.status.report)
	}()
	return nil
}

// relaySendRequest has messages with the same body, which is at the start of the shared memory.
type relaySendRequest struct {
	BodyBytes int    `json:"body_bytes"`
	Round     uint64 `json:"round"` // the app's round, for the status
	Messages  []struct {
		Number int             `json:"number"`
		Site   int             `json:"site"`
		Head   json.RawMessage `json:"head"`
	} `json:"messages"`
}

// send starts to deliver messages. Each site gets its messages one at a time, in their order.
func (r *relay) send(_ context.Context, q *relaySendRequest) error {
	data, err := r.parent.readAttachment(0, q.BodyBytes)
	if err != nil {
		return err
	}
	body := pieces.NewValue(data)
	r.status.noteRound(q.Round)
	for _, m := range q.Messages {
		if m.Site < 0 || m.Site >= len(r.names) {
			return attach.ErrUsage.Errorf("there is no site %d", m.Site)
		}
		ctx, cancel := context.WithCancel(r.calls)
		previous, done := r.latest[m.Site], make(chan struct{})
		r.latest[m.Site], r.cancels[m.Number] = done, cancel
		go func() {
			defer close(done)
			if previous != nil {
				<-previous
			}
			if ctx.Err() != nil {
				return
			}
			parts, err := r.hub.Call(ctx, m.Site, []pieces.Value{pieces.NewValue(m.Head), body}, r.room)
			switch {
			case err == nil:
				r.status.noteReply(m.Site, q.Round)
				r.keep(relayReply{number: m.Number, data: parts[0]})
			case errors.Is(err, sitelink.ErrBadReply):
				r.keep(relayReply{number: m.Number, refusal: err})
			}
		}()
	}
	return nil
}

// room implements [sitelink.Room].
func (r *relay) room(lengths []uint64) ([][]byte, error) {
	if len(lengths) != 1 {
		return nil, errors.New("it is malformed")
	}
	if lengths[0] > uint64(r.maxReply) {
		return nil, errors.New("it exceeds --max-reply, which is " + r.maxReply.String())
	}
	return [][]byte{make([]byte, lengths[0])}, nil
}

func (r *relay) keep(reply relayReply) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.arrived = append(r.arrived, reply)
	select {
	case r.bell <- struct{}{}:
	default:
	}
}

// take returns the oldest reply whose message was not dropped.
func (r *relay) take() (relayReply, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.arrived) > 0 {
		reply := r.arrived[0]
		r.arrived = slices.Delete(r.arrived, 0, 1)
		if r.forget(reply.number) {
			return reply, true
		}
	}
	return relayReply{}, false
}

// forget ends a message, and reports whether it was open.
func (r *relay) forget(number int) bool {
	cancel, open := r.cancels[number]
	if open {
		cancel()
		delete(r.cancels, number)
	}
	return open
}

type relayNextRequest struct {
	Seconds float64 `json:"seconds"` // how long to wait for a reply
	Peek    bool    `json:"peek"`    // Only the field connected is wanted.
}

// relayNews has a reply at the start of the shared memory, unless Number is 0 or there is a Refusal.
type relayNews struct {
	Connected []bool `json:"connected"` // by site
	Number    int    `json:"number"`
	Bytes     int    `json:"bytes"`
	Refusal   string `json:"refusal,omitempty"`
}

func (r *relay) next(_ context.Context, q *relayNextRequest) (news relayNews, err error) {
	limit := time.After(time.Duration(q.Seconds * float64(time.Second)))
	for waits := !q.Peek; waits; {
		if reply, ok := r.take(); ok {
			news.Number, news.Bytes = reply.number, len(reply.data)
			if reply.refusal != nil {
				news.Refusal = reply.refusal.Error()
			}
			err = r.parent.Conn.Memory.Write(reply.data, 0)
			break
		}
		select {
		case <-r.bell:
		case <-limit:
			waits = false
		}
	}
	for site := range r.names {
		news.Connected = append(news.Connected, r.hub.Reachable(site))
	}
	return news, errors.Join(err, flowerError(context.Cause(r.calls)))
}

type relayDropRequest struct {
	Numbers []int `json:"numbers"`
}

// drop withdraws messages. A site that works on one finishes it, and its reply is ignored.
func (r *relay) drop(_ context.Context, q *relayDropRequest) error {
	for _, number := range q.Numbers {
		r.forget(number)
	}
	return nil
}

// relaySites lists sites by number.
type relaySites struct {
	Sites []int `json:"sites"`
}

// end tells the given sites that the study has finished, and returns those that it has not reached.
func (r *relay) end(_ context.Context, q *relaySites) (missed relaySites, _ error) {
	if slices.ContainsFunc(q.Sites, func(site int) bool { return site < 0 || site >= len(r.names) }) || len(r.cancels) > 0 {
		return missed, attach.ErrUsage.Errorf("relay_end names an unknown site, or a message is open")
	}
	for _, done := range r.latest {
		if done != nil {
			<-done // A site has one call at a time.
		}
	}
	r.status.noteRound(0)
	missed.Sites = []int{}
	for site, delivered := range r.hub.Deliver(r.calls, q.Sites, []pieces.Value{pieces.NewValue([]byte(methodFinal))}, relayPatience, finalPatience) {
		if !delivered {
			missed.Sites = append(missed.Sites, site)
		}
	}
	r.status.report(r.hub.News())
	return missed, nil
}
