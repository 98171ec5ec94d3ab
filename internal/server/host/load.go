package host

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/server/roster"
)

// Errors that [Host.Bring] returns when the file is not available locally.
var (
	// ErrComing means that the file is being located or fetched. The caller should retry soon.
	ErrComing = errors.New("the file is being fetched")
	// ErrNowhere means that no live server has the file.
	ErrNowhere = errors.New("no other live server has a copy")
	// ErrDamaged means that every copy of the file is damaged.
	ErrDamaged = errors.New("no server has an undamaged copy")
)

// Needs returns the parts of checkpoint id that shard k must read: its own, or all parts if the number of shards has
// changed since. submitted is the number of shards that the job was submitted with.
func Needs(led *ledger.State, id ledger.CheckpointID, k, submitted int) (parts []ledger.Part) {
	n := led.Parts(id, submitted)
	for i := range n {
		if i == k || n != led.Shards(submitted) {
			parts = append(parts, ledger.Part{Cut: id, Shard: i})
		}
	}
	return parts
}

// Bring returns a nil error if the file for checkpoint part p is in the server's folder. Otherwise it starts fetching
// the file and returns [ErrComing], or returns the reason why it cannot. It is used to take over a shard, to recover
// from a lost folder and to change the number of shards.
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
		if s.Is(roster.Spoiled) && s.Alive(h.now) && s.Timeline == h.led.Timeline && s.Node != h.cfg.Self.Node {
			return fmt.Errorf("%w: server %s has found its file damaged", ErrDamaged, s.Node)
		}
	}
	if had := h.servers.Names(func(s *roster.Server) bool { return s.Files.Has(p) }); len(had) > 0 {
		return fmt.Errorf("%w: start %s again, or copy the job's folder from there to a live server", ErrNowhere, strings.Join(had, " or "))
	}
	alive := h.servers.Names(func(s *roster.Server) bool { return s.Alive(h.now) })
	return fmt.Errorf("%w (alive: %s)", ErrNowhere, strings.Join(alive, ", "))
}

// conflict returns an error if two of the holders have different checksums for checkpoint part p. Copies are identical,
// so one file is damaged or from another run, and only an operator can decide which.
func (h *Host) conflict(p ledger.Part, holders []string) error {
	first, want := "", uint32(0)
	for _, node := range holders {
		switch seal, _ := h.servers.Get(node).Files.Seal(p); {
		case want == 0:
			first, want = node, seal
		case seal != 0 && seal != want:
			return fmt.Errorf("%s and %s have different files gen-%d-%d.shard-%d.db: remove the one that is damaged (tributary checkpoint verify) or from another run", first, node, p.Cut.Timeline, p.Cut.Step, p.Shard)
		}
	}
	return nil
}

// Read gives the host the result of reading the local file for checkpoint part p. If err is not nil, the file is marked
// as unusable and [Host.Bring] fetches another copy. corrupt is true if the file has failed verification, so that
// reading it again cannot help.
func (h *Host) Read(p ledger.Part, corrupt bool, err error, now time.Duration) []Out {
	h.enter(now)
	h.corrupt[p] = corrupt
	if mine := (heldBy{p, h.cfg.Self.Node}); err == nil {
		delete(h.damaged, mine)
	} else {
		h.damaged[mine] = err.Error()
	}
	h.examine(p)
	return h.changed()
}

// hasSpoiledPart reports whether the server should announce [roster.Spoiled]. It does not list a damaged file, so a
// server that has taken over the shard would otherwise wait for a copy.
func (h *Host) hasSpoiledPart() bool {
	for p, corrupt := range h.corrupt {
		if corrupt && p.Cut == h.led.Base && len(h.holders(p)) == 0 && h.servers.Gathered(h.now) {
			return true
		}
	}
	return false
}
