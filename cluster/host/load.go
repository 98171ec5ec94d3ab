package host

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"tributary/cluster/roster"
	"tributary/ledger"
)

// Why [Host.Bring] has no file.
var (
	// ErrComing: it is being looked for, or fetched. Ask again soon.
	ErrComing = errors.New("the file is on its way")
	// ErrNowhere: no live server has it.
	ErrNowhere = errors.New("no other live server has a copy")
	// ErrDamaged: all that have it have a damaged one.
	ErrDamaged = errors.New("no server has a whole copy")
)

// Needs are the files that shard k reads of a checkpoint: its own, or all if there were other
// shards then.
func Needs(led *ledger.State, id ledger.CutID, k, submitted int) (parts []ledger.Part) {
	n := led.Parts(id, submitted)
	for i := range n {
		if i == k || n != led.Shards(submitted) {
			parts = append(parts, ledger.Part{Cut: id, Shard: i})
		}
	}
	return parts
}

// Bring returns nil if a file that a shard starts from is in the server's folder. Else it is
// fetched. Taking over a shard, a lost folder and another number of shards all go this way.
func (h *Host) Bring(p ledger.Part, now time.Duration) ([]Out, error) {
	h.enter(now)
	h.call()
	h.beat()
	err := h.bring(p)
	return h.outs, err
}

func (h *Host) bring(p ledger.Part) error {
	if h.listedIn != h.led.Timeline {
		return ErrComing
	}
	holders := h.holders(p)
	if err := h.conflict(p, holders); err != nil || slices.Contains(holders, h.cfg.Self.Node) {
		return err
	}
	if len(holders) > 0 {
		if f := h.fetch(p); f.why != "" && f.tries >= len(holders) {
			return errors.New(f.why)
		}
		return ErrComing
	}
	behind := func(s *roster.Server) bool { return s.Alive(h.now) && s.Timeline < h.led.Timeline }
	if !h.servers.Gathered(h.now) || slices.ContainsFunc(h.servers.All(), behind) {
		return ErrComing
	}
	for _, s := range h.servers.All() {
		if why := h.damaged[heldBy{p, s.Node}]; why != "" && s.Node != h.cfg.Self.Node {
			return fmt.Errorf("%w: %s", ErrDamaged, why)
		}
	}
	if had := h.servers.Names(func(s *roster.Server) bool { return s.Files.Has(p) }); len(had) > 0 {
		return fmt.Errorf("%w: start %s again, or copy the job's folder from there to a live server", ErrNowhere, strings.Join(had, " or "))
	}
	alive := h.servers.Names(func(s *roster.Server) bool { return s.Alive(h.now) })
	return fmt.Errorf("%w (alive: %s)", ErrNowhere, strings.Join(alive, ", "))
}

// conflict returns an error if two servers have different files of one part. Copies are the same
// bytes, so one of them is of another run, and only people know which.
func (h *Host) conflict(p ledger.Part, holders []string) error {
	first, want := "", uint32(0)
	for _, node := range holders {
		switch seal, _ := h.servers.Get(node).Files.Seal(p); {
		case want == 0:
			first, want = node, seal
		case seal != 0 && seal != want:
			return fmt.Errorf("%s and %s have different files gen-%d-%d.shard-%d.db: remove the one that is damaged (ps checkpoint verify) or of another run", first, node, p.Cut.Timeline, p.Cut.Step, p.Shard)
		}
	}
	return nil
}

// Read hears whether a file in the server's folder could be read. If not, [Host.Bring] fetches another.
func (h *Host) Read(p ledger.Part, err error, now time.Duration) []Out {
	h.enter(now)
	if mine := (heldBy{p, h.cfg.Self.Node}); err == nil {
		delete(h.damaged, mine)
	} else {
		h.damaged[mine] = err.Error()
	}
	return h.changed()
}
