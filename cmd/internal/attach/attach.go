// Package attach lets a process in another language act as a worker. That process starts this program as its child,
// shares memory with it for tensors, and sends requests as JSON lines over a socket (docs/protocol.md). Package client
// remains the only implementation of the protocol with the servers.
//
// Its API may change.
package attach

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"tributary/client"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/comm/wire"
	"tributary/job"
	"tributary/job/plan"
	"tributary/optim"
)

// Options are what the parent's child works with.
type Options struct {
	Offline       bool // There is no cluster, so the parent can only simulate.
	OneServer     bool // `tributary run` started the cluster, which never has a second server.
	Data, Control comm.Conn
	Authority     func(context.Context) (authority.Authority, error)
	Socket        io.ReadWriter // to the parent; its end is the parent's
	Memory        *os.File      // shared with the parent
	Patience      time.Duration // longest wait for servers and the job's coordinator
	Logger        *slog.Logger
	WorkerFile    *WorkerFile // nil unless the credentials are a worker's
	Learns        func()      // is called when the parent becomes a learner; may be nil
}

// protocol is the version of what a parent may ask. Raise it, and PROTOCOL in the Python
// package, with every request or field that an older program does not know.
const protocol = 6

// request is one line from the parent. Op says which fields count.
type request struct {
	Op string `json:"op"`

	// open: a job file, as JSON, with the tensors in order; the name of the worker;
	// and whether the memory begins with values for a job that has none yet.
	Job    json.RawMessage `json:"job"`
	Worker string          `json:"worker"`
	Values bool            `json:"values"`
	Slots  []string        `json:"slots"` // of the rule, whose values follow there
	// TensorState describes optimizer state that follows there tensor by tensor, in place of Slots.
	TensorState []stateEntry `json:"tensor_state"`
	// AnyRanks says that the ranks in Job are a launcher's default: a job that exists keeps its own.
	AnyRanks bool `json:"any_ranks"`
	Frozen   int  `json:"frozen"` // tensors of the parent's model that the job does not have

	// AnyName says that Worker is a default, which the name in a worker's file replaces.
	AnyName bool `json:"any_name"`

	// load: AsWorker says that the parent reads the job of Name as one of its workers, which a worker's file allows.
	AsWorker bool `json:"as_worker"`

	// delete: the job of Name, with Force also if it has workers.
	Force bool `json:"force"`

	// push: a contribution to the work that was handed out last, in the buffer of
	// its rank and step. With Pull the answer is that of a pull, which comes next.
	Rank     int    `json:"rank"`
	Loss     number `json:"loss"`
	Examples number `json:"examples"`
	Null     bool   `json:"null"`
	State    []byte `json:"state"`
	Pull     bool   `json:"pull"`
	// Unused and Rates are those of a [client.Contribution].
	Unused []int     `json:"unused"`
	Rates  []float64 `json:"rates"`

	// estimate begins that of Rank; loss has the Loss at its last point.

	// slot: the one of the rule with this number.
	Slot int `json:"slot"`

	// report: a named number of a step; state: that of Rank before it; follow: the job of Name.
	Step  uint64 `json:"step"`
	Name  string `json:"name"`
	Value number `json:"value"`

	learnerRequest
	ruleRequest
	prefixRequest
	federatedRequest
	tableRequest
}

// number comes as text: JSON has no NaN, which a loss can be.
type number float64

func (n *number) UnmarshalText(text []byte) error {
	x, err := strconv.ParseFloat(string(text), 64)
	*n = number(x)
	return err
}

// reply answers a request. Before it, lines with nothing but Waiting or Map may come.
type reply struct {
	Waiting string   `json:"waiting,omitempty"`
	Map     *mapping `json:"map,omitempty"`

	Error string `json:"error,omitempty"`
	Kind  string `json:"kind,omitempty"` // of the error, see kinds

	Warning string `json:"warning,omitempty"` // for people; it may come with any answer
	Deleted bool   `json:"deleted,omitempty"`

	Protocol int  `json:"protocol,omitempty"`
	Final    bool `json:"final,omitempty"` // the job that is followed has ended
	*opened
	*work
	learnerReply
	federatedReply
	State []byte `json:"state,omitempty"`
	Query *query `json:"query,omitempty"`
}

// work is what the parent computes next.
type work struct {
	Step    uint64 `json:"step"`
	Version uint64 `json:"version"`
	Ranks   []int  `json:"ranks"`
	Gained  []int  `json:"gained,omitempty"`
	Params  int    `json:"params"`            // region with the parameters; 0 is the parent's memory
	Buffers []int  `json:"buffers,omitempty"` // by rank of Ranks: region for the gradient
	// LR are the learning rates of this update: of the default group, then of the
	// job's groups.
	LR []float64 `json:"lr,omitempty"`
	// Needs names the queries that a derivation of this work may have.
	Needs []string `json:"needs,omitempty"`
}

// kinds tell errors apart that a parent handles.
var kinds = []struct {
	err  error
	name string
}{
	{client.ErrDone, "done"}, {client.ErrStopped, "stopped"}, {client.ErrHalted, "halted"}, {client.ErrNotMine, "not mine"},
	{client.ErrReplaced, "replaced"}, {wire.ErrNotFinite, "not finite"}, {wire.ErrGone, "gone"}, {errOther, "other job"}, {errUsage, "usage"}, {job.ErrSpec, "usage"},
	{errOtherFile, "other file"}, {client.ErrResubmitted, "other job"}, {client.ErrAmended, "other job"}, {client.ErrPrefixChanged, "halted"},
}

// hints say what to try.
var hints = map[string]string{
	"halted":     "; tributary resume continues the job from its latest checkpoint",
	"not finite": "; with on_bad: null in the job, such a gradient is skipped",
}

var errUsage = errors.New("bad request")

// maxLine bounds a request: a job file, or a rank's state of 1 MiB in base64.
const maxLine = 4 << 20

// Serve answers the parent until it is gone, which is no error.
func Serve(ctx context.Context, o Options) error {
	s := &server{Options: o, out: json.NewEncoder(o.Socket), regions: map[*float32]region{}}
	defer s.close()
	in := bufio.NewScanner(o.Socket)
	in.Buffer(nil, maxLine)
	for in.Scan() {
		var q request
		var r reply
		err := json.Unmarshal(in.Bytes(), &q)
		if err != nil {
			err = fmt.Errorf("%w: %w", errUsage, err)
		} else if q.Op == "prefix" {
			s.pushPrefix(ctx, &q)
			continue
		} else if s.Offline && q.Op != "version" && q.Op != "simulate" {
			err = fmt.Errorf("%w: %.20q needs a cluster, and this process only simulates", errUsage, q.Op)
		} else if serve := withCalls(q.Op); serve != nil {
			s.serveCalls(ctx, in, &q, serve)
			break
		} else {
			r, err = s.answer(ctx, &q)
		}
		if err != nil {
			r = refusal(err)
		}
		if text := s.warning.Swap(nil); text != nil {
			r.Warning = *text
		}
		if s.say(&r) != nil {
			return nil
		}
	}
	if errors.Is(in.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("the parent sent a line of more than %d bytes", maxLine)
	}
	return nil
}

func refusal(err error) reply {
	r := reply{Error: err.Error()}
	for _, k := range kinds {
		if errors.Is(err, k.err) {
			r.Kind = k.name
			break
		}
	}
	r.Error = strings.TrimPrefix(r.Error, errUsage.Error()+": ") // the kind says it
	r.Error = strings.TrimPrefix(r.Error, errOtherFile.Error()+": ")
	r.Error = strings.TrimPrefix(r.Error, errOther.Error()+": ") + hints[r.Kind]
	if rw := (*client.Rewound)(nil); errors.As(err, &rw) {
		r.Kind, r.work = "rewound", &work{Step: rw.Step}
	}
	return r
}

// server is one parent's.
type server struct {
	Options
	mu     sync.Mutex
	out    *json.Encoder // guarded by mu
	worker *client.Worker
	name   string      // of worker
	record *job.Record // of the job that worker has joined
	pipe   *plan.Pipeline
	now    client.Work // handed out last
	slots  []string    // of the rule, that have a value per parameter

	skipsUnused bool // see [job.Record]

	followed *client.Snapshot // the newest shadow that was read without a rank
	revision uint64           // of the record of the job that it is of
	learner  learner

	estimate *estimation // of a rank of the work handed out last; nil: none
	ruleState
	tableState

	warning atomic.Pointer[string] // for the next answer

	regions map[*float32]region // by the first number
	grads   map[int][]float32   // by rank of the work handed out last
}

func (s *server) say(r *reply) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.out.Encode(r)
}

// waiting tells the parent what its request waits for.
func (s *server) waiting(text string) {
	if err := s.say(&reply{Waiting: text}); err != nil {
		s.Logger.Debug("the parent is gone", "err", err)
	}
}

// close leaves the job, so that others take the ranks at once.
func (s *server) close() {
	s.dropEstimate()
	s.dropDerivation()
	if s.worker == nil {
		return
	}
	if err := s.worker.Close(); err != nil {
		s.Logger.Warn("leaving the job", "err", err)
	}
}

func (s *server) answer(ctx context.Context, q *request) (r reply, err error) {
	if q.Op == "version" {
		return reply{Protocol: protocol}, nil
	}
	if err := s.authorize(q); err != nil {
		return r, err
	}
	if q.Op == "follow" {
		return s.follow(ctx, q.Name)
	}
	if q.Op == "load" {
		return s.load(ctx, q)
	}
	if q.Op == "lookup" {
		return r, s.lookup(ctx, q)
	}
	if q.Op == "describe" {
		r.opened, err = s.describe(ctx, q.Name)
		return r, err
	}
	if q.Op == "stop" {
		return r, s.stop(ctx, q.Name)
	}
	if q.Op == "delete" {
		r.Deleted, err = s.delete(ctx, q.Name, q.Force)
		return r, err
	}
	if q.Op == "open" {
		if s.worker != nil {
			return r, fmt.Errorf("%w: open comes once", errUsage)
		}
		r.opened, err = s.open(ctx, q)
		return r, err
	}
	if s.worker == nil {
		return r, fmt.Errorf("%w: %q before open", errUsage, q.Op)
	}
	switch q.Op {
	case "pull":
		r.work, err = s.pull(ctx)
	case "push":
		if err = s.push(ctx, q); q.Pull && (err == nil || errors.Is(err, client.ErrNotMine)) {
			r.work, err = s.pull(ctx)
		}
	case "estimate":
		r.work, err = s.beginEstimate(q.Rank)
	case "loss":
		r.work, err = s.nextPoint(float64(q.Loss))
	case "revoke":
		err = s.worker.Revoke(ctx, q.Rank, q.Why)
	case "derive":
		r.Query, err = s.beginDerivation(q.Rank)
	case "derived":
		r.Query, err = s.nextQuery()
	case "eval": // the point of evaluation of the work handed out last
		var x []float32
		if x, err = s.worker.EvalParams(ctx, &s.now); err == nil {
			r.work = &work{Step: s.now.Step, Version: s.now.Version}
			r.Params, err = s.lay(x)
		}
	case "learn", "due", "stepped", "exchange", "drain", "save":
		r.learnerReply, err = s.learn(ctx, q)
	case "data":
		err = s.agreeOnData(ctx, q.Data)
	case "discard":
		r.Deleted, err = s.discard(ctx)
	case "shadow":
		r.work, err = s.shadow(ctx)
	case "model": // the last parameters of a job that has ended
		if q.Leave {
			s.close()
		}
		limited, cancel := context.WithTimeout(ctx, s.downloadTime(s.pipe.Layout.P))
		defer cancel()
		var end *client.Snapshot
		if end, err = s.worker.Fetch(limited, s.pipe); err == nil {
			r.work = &work{Step: end.Step, Version: end.Step}
			r.Params, err = s.lay(end.Params)
		}
	case "slot": // optimizer state, as it is before the work handed out last, or at the job's end
		if q.Slot < 0 || q.Slot >= len(s.slots) {
			return r, fmt.Errorf("%w: slot %d of %d", errUsage, q.Slot, len(s.slots))
		}
		var x *client.Snapshot
		if x, err = s.slot(ctx, q.Slot); err == nil {
			r.work = &work{Step: x.Step, Version: s.now.Version}
			r.Params, err = s.lay(x.Params)
		}
	case "state":
		if r.State, err = s.worker.LoadState(ctx, q.Rank, q.Step); errors.Is(err, wire.ErrGone) {
			err = nil // there is none at the beginning
		}
	case "report":
		err = s.worker.Report(ctx, q.Step, q.Name, float64(q.Value))
	case "flush":
		err = s.worker.Flush(ctx)
	default:
		err = fmt.Errorf("%w: no operation %.20q", errUsage, q.Op)
	}
	return r, err
}

func (s *server) pull(ctx context.Context) (w *work, err error) {
	s.dropEstimate()
	s.dropDerivation()
	if s.now, err = s.worker.Pull(ctx); err != nil {
		return nil, err
	}
	if err = s.loadStates(ctx); err != nil {
		return nil, err
	}
	w = &work{Step: s.now.Step, Version: s.now.Version, Ranks: s.now.Ranks, Gained: s.now.Gained, Needs: needs(s.worker.Plan().Rule, s.now.Roles)}
	if w.Params, err = s.show(s.now.Params); err != nil {
		return nil, err
	}
	s.grads = map[int][]float32{}
	for _, rank := range w.Ranks {
		grad, region, err := s.bufferFor(rank, optim.Grad)
		if err != nil {
			return nil, err
		}
		s.grads[rank], w.Buffers = grad, append(w.Buffers, region)
	}
	w.LR, err = s.pipe.Spec.Optimizer.Rates(s.pipe.LR(s.now.Update))
	return w, err
}

func (s *server) push(ctx context.Context, q *request) error {
	if q.Rank < 0 || q.Rank >= s.worker.Plan().Ranks {
		return fmt.Errorf("%w: rank %d of %d", errUsage, q.Rank, s.worker.Plan().Ranks)
	}
	c := client.Contribution{Rank: q.Rank, Step: s.now.Step, Version: s.now.Version, Loss: float64(q.Loss), Examples: float64(q.Examples),
		Null: q.Null, State: q.State}
	if !q.Null {
		c.Grad = s.grads[q.Rank]
		if c.Rates = q.Rates; s.skipsUnused {
			c.Unused = q.Unused
		}
		s.estimated(&c)
		var err error
		if c.Embeddings, err = s.readParts(q, true); err != nil {
			return err
		}
	}
	if err := s.followRule(&c); err != nil {
		return err
	}
	return s.worker.Push(ctx, c)
}

// slot reads a slot of the rule. It stands still while this worker owes a contribution to a
// step that waits for it, and when the job has ended.
func (s *server) slot(ctx context.Context, i int) (*client.Snapshot, error) {
	x, err := s.worker.Slot(ctx, &s.now, i)
	if errors.Is(err, client.ErrDone) || errors.Is(err, client.ErrStopped) {
		limited, cancel := context.WithTimeout(ctx, max(s.Patience, time.Minute))
		defer cancel()
		return s.reader().FetchSlot(limited, s.pipe, i)
	}
	if errors.Is(err, wire.ErrGone) {
		return nil, errors.New("the optimizer state changes while it is read, for this job does not wait for this process; it can be read when the job has ended")
	}
	return &client.Snapshot{Params: x, Step: s.now.Update - 1}, err
}
