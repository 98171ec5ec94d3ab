package federation

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/bridge/sitelink"
	"tributary/comm"
	"tributary/internal/base/pieces"
	"tributary/internal/core/watch"
	"tributary/internal/sim/federated"
	"tributary/job"
)

type serveRequest struct {
	simulateRequest
	ForSites      json.RawMessage   `json:"for_sites"`      // see [greeting]
	FrozenDigests map[string]string `json:"frozen_digests"` // see [training.Description]
	Corrects      bool              `json:"corrects"`       // The parent can apply a [correction] to its client.
}

// serveSites runs a simulation whose clients are real sites, and then offers them the final parameters.
func (p *parent) serveSites(ctx context.Context, q *serveRequest) (r runReply, err error) {
	if err := checkSiteNames(q.Sites); err != nil {
		return r, attach.ErrUsage.Wrap(err)
	}
	s := &siteServer{remoteSites: remoteSites{parent: p, names: q.Sites, collects: slices.Contains(q.Hooks, "aggregate")}, request: q}
	s.calls, s.fail = context.WithCancelCause(ctx)
	defer s.fail(nil)
	return p.runCustom(ctx, &q.simulateRequest, s)
}

func checkSiteNames(names []string) error {
	if len(names) == 0 || len(names) > maxLanes {
		return fmt.Errorf("sites has %d names: want 1 to %d", len(names), maxLanes)
	}
	for i, name := range names {
		switch err := comm.ValidToken(name); {
		case err != nil:
			return fmt.Errorf("sites: %w", err)
		case comm.ReservedWorker(name):
			return fmt.Errorf("sites: the name %q is reserved for servers: choose another", name)
		case slices.Index(names, name) < i:
			return fmt.Errorf("sites has %q twice: give each site its own name", name)
		}
	}
	return nil
}

// siteServer makes the parent the server of real sites. It implements [clientHost].
type siteServer struct {
	remoteSites
	request   *serveRequest
	greeting  []byte
	run       *servedRun
	reporter  *siteReporter
	reporting sync.WaitGroup
}

// admit implements [clientHost].
func (s *siteServer) admit(ctx context.Context, c *federated.Custom) (err error) {
	spec := c.Record.Spec
	if o := s.request.Simulation; o.Resume && o.Dir != "" { // Otherwise a missing site would show only as another field.
		if _, err := readServedRun(o.Dir, s.names); err != nil {
			return err
		}
	}
	if err := checkCorrects(spec, s.request.Corrects); err != nil {
		return err
	}
	if e := spec.Encoding; e.Push != job.F32 || e.Pull != job.F32 {
		s.parent.Conn.Warn("under run_server, encoding rounds the values as in simulate, but they travel as float32: to save traffic, use tributary.submit")
	}
	s.params = len(c.Initial)
	s.failures.needsAll = spec.Federated.AllSites
	c.Reachable = func(site int) bool { return s.hub.Reachable(site) } // The hub exists before the first round.
	rec := *c.Record
	rec.Spec = spec
	rec.FrozenDigests = s.request.FrozenDigests
	g := greeting{Script: s.request.ForSites}
	if g.Record, err = rec.Encode(); err != nil {
		return err
	}
	if s.greeting, err = json.Marshal(g); err != nil {
		return err
	}
	return s.claim(ctx, spec.Name)
}

// claim reserves the job's name while the run makes calls, unless a stored job or another script has it.
func (s *siteServer) claim(ctx context.Context, name string) error {
	store, err := s.parent.Authority(ctx)
	if err == nil {
		_, err = admin.Job(ctx, store, name)
	}
	noStore := errors.Is(err, jetstream.ErrJetStreamNotEnabled) || errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount) || store == nil && errors.Is(err, nats.ErrNoResponders)
	switch {
	case err == nil:
		return attach.ErrOther.Errorf("the cluster has a submitted job %q: choose another name, or call tributary.delete(%[1]q) first", name)
	case !errors.Is(err, admin.ErrNoJob) && !noStore:
		return fmt.Errorf("checking that no job is named %q: %w", name, err)
	}
	err = sitelink.Claim(s.calls, comm.Raw(s.parent.Control), name, func() { s.fail(nameServed(name)) })
	if errors.Is(err, sitelink.ErrNameTaken) {
		return nameServed(name)
	}
	return err
}

func nameServed(name string) error {
	return attach.ErrOther.Errorf("a running run_server has the name %q: choose another name, or end that script first", name)
}

// enter implements [clientHost].
func (s *siteServer) enter(folder *study) (err error) {
	if s.run, err = readServedRun(folder.dir, s.names); err != nil {
		return err
	}
	s.run.Sites = s.names
	if !folder.isComplete() {
		s.run.Delivered = nil
	}
	if err := s.run.save(); err != nil {
		return err
	}
	p := s.parent
	s.hub, err = sitelink.Listen(sitelink.HubOptions{Conn: p.Control, Job: p.spec.Name, Run: s.run.ID, Sites: s.names,
		Absent: s.request.Absent, Greeting: s.greeting, Timeout: time.Duration(p.spec.Timeouts.Worker), Deadline: time.Duration(p.spec.Closing.Deadline)})
	if err != nil {
		return err
	}
	s.reporter = newSiteReporter(p, folder.dir)
	s.reporter.report(s.hub.News()) // This replaces the waits of a script that was killed.
	s.reporting.Go(func() { s.hub.Report(s.calls, s.reporter.report) })
	return nil
}

// openLanes implements [clientHost]. With a lane for each site, no call waits for another one.
func (s *siteServer) openLanes(states *simulatedStates, _ int) (lanes []federated.Lane, _ error) {
	s.states = states
	for range s.names {
		lanes = append(lanes, &remoteLane{sites: &s.remoteSites})
	}
	return lanes, nil
}

// noteRound implements [clientHost].
func (s *siteServer) noteRound(x *watch.Round) {
	s.reporter.noteRound(x, s.names)
	s.failures.noteRound(x)
}

// leave implements [clientHost].
func (s *siteServer) leave(err error) error {
	if err == nil {
		s.reporter.noteEnd()
		err = cmp.Or(s.offerFinal(), s.failures.checkEnd(s.names, s.request.Absent))
	} else if cause := context.Cause(s.calls); cause != nil {
		err = cause // The other lanes only repeat it.
	}
	s.fail(nil)
	s.reporting.Wait()
	s.reporter.report(s.hub.News())
	_ = s.hub.Close() // It fails only if the connection has ended.
	return err
}

// finalPatience limits the time that a connected site has for fetching the final parameters.
const finalPatience = 10 * time.Minute

// offerFinal sends the parameters in shared memory to the sites that lack them and are not absent. It waits for an
// unreachable site for timeouts.worker, and warns of the sites that it has not reached.
func (s *siteServer) offerFinal() error {
	params := make([]float32, s.params)
	if err := s.parent.readParams(params); err != nil {
		return err
	}
	head, err := json.Marshal(remoteCall{Method: methodFinal})
	if err != nil {
		return err
	}
	parts := make([]pieces.Value, parcelParts)
	parts[headPart] = pieces.NewValue(head)
	parts[modelPart] = pieces.NewValue(attach.Raw(params))
	var lacking []int
	for number, name := range s.names {
		if !slices.Contains(s.run.Delivered, name) && !slices.Contains(s.request.Absent, name) {
			lacking = append(lacking, number)
		}
	}
	absence := time.Duration(s.parent.spec.Timeouts.Worker)
	var missed []string
	for number, delivered := range s.hub.Deliver(s.calls, lacking, parts, absence, max(absence, finalPatience)) {
		if !delivered {
			missed = append(missed, s.names[number])
			continue
		}
		s.run.Delivered = append(s.run.Delivered, s.names[number])
		if err := s.run.save(); err != nil {
			s.parent.Conn.Warn(fmt.Sprintf("the run has finished, but the sites that have its result are not recorded: %v", err))
		}
	}
	if len(missed) > 0 {
		slices.Sort(missed)
		s.parent.Conn.Warn(fmt.Sprintf("these sites have not fetched the final parameters: %s; run_server with resume=True offers them again", strings.Join(missed, ", ")))
	}
	return nil
}
