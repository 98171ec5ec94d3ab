package client

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"tributary/comm/wire"
	"tributary/internal/base/vec"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/mask"
	"tributary/internal/core/protocol"
	"tributary/job"
	"tributary/job/plan"
)

// SiteKeys are a site's own files for a job with secure_sum. A worker that has them sends only masked updates, and
// refuses every job that has another roster or none.
type SiteKeys struct {
	Key    string   // the text of the site's key file, which is secret
	Roster []string // the lines of the site's copy of the roster
}

// ReadSiteKeys implements [tributary/client.ReadSiteKeys].
func ReadSiteKeys(keyFile, rosterFile string) (*SiteKeys, error) {
	if keyFile == "" || rosterFile == "" {
		return nil, errors.New("secure_sum needs both the site's key and the roster: name the two files")
	}
	key, err := os.ReadFile(keyFile)
	if err == nil {
		_, err = mask.PublicKey(string(key))
	}
	if err != nil {
		return nil, fmt.Errorf("key: %w", err)
	}
	text, err := os.ReadFile(rosterFile)
	if err != nil {
		return nil, fmt.Errorf("roster: %w", err)
	}
	roster, err := mask.ParseRoster(strings.Split(string(text), "\n"))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", rosterFile, err)
	}
	return &SiteKeys{Key: string(key), Roster: roster.Lines()}, nil
}

// secureSite is the state of a session in a job with a secure sum.
type secureSite struct {
	*mask.Site
	round mask.Round // the attempt for which the application last took work
	words []int64    // scratch space for one chunk
}

// maskedUpdate turns the values of one contribution into masked words.
type maskedUpdate struct {
	*mask.Masks
	factor float64 // the weight and the scale of the fixed-point numbers
}

// openSecureSum compares the job with the site's keys, and draws the session key if both ask for a secure sum.
func (enc *encoder) openSecureSum(p *plan.Worker, record []byte) error {
	keys := enc.cfg.SiteKeys
	switch masked := p.Push == wire.Masked; {
	case keys == nil && !masked:
		return nil
	case keys == nil:
		return errors.New("it has secure_sum: start this site with its key and its own copy of the roster")
	case !masked:
		return errors.New("it has no secure_sum, so its servers would read the updates of this site, which has a roster: " +
			"ask the operator for a job with that section")
	}
	rec, err := job.DecodeRecord(record)
	if err != nil {
		return err
	}
	roster, err := sameRoster(keys.Roster, rec.Spec.SecureSum.Roster)
	if err != nil {
		return err
	}
	digest, err := rec.SitesDigest()
	if err != nil {
		return err
	}
	site, err := mask.NewSite(enc.cfg.Worker, keys.Key, roster, cmp.Or(enc.cfg.Random, rand.Reader))
	if err != nil {
		return err
	}
	enc.secure = &secureSite{Site: site, round: mask.Round{Job: digest}}
	return nil
}

// sameRoster returns the site's own roster, or an error if the job has another.
func sameRoster(ownLines, jobLines []string) (mask.Roster, error) {
	own, ownErr := mask.ParseRoster(ownLines)
	other, jobErr := mask.ParseRoster(jobLines)
	if err := cmp.Or(ownErr, jobErr); err != nil {
		return nil, err
	}
	if name := own.FirstDifference(other); name != "" {
		return nil, fmt.Errorf("its roster differs from this site's copy, first at site %s: "+
			"compare the copy with the other sites, not with the operator", name)
	}
	return own, nil
}

// acceptSecureRound binds the next masks to the work w, and reports whether the application may train. It ends the
// session if the round could single out this site.
func (enc *encoder) acceptSecureRound(w *Work) bool {
	r := &enc.secure.round
	r.Timeline, r.Step, r.Try = enc.led.Timeline, w.Step, enc.led.Round.Try
	r.Params, r.Sessions = sha256.Sum256(wire.Bytes32(w.Params)), map[string]string{}
	for rank, key := range enc.led.Round.Sessions {
		member, _ := enc.led.Member(rank)
		r.Sessions[member.Worker] = key
	}
	err := enc.secure.Check(r)
	if w.Config != "" {
		err = errors.New("the servers have given this site a config of its own")
	}
	if err != nil {
		enc.refuseRound(err)
	}
	return err == nil
}

func (enc *encoder) refuseRound(why error) {
	enc.err = fmt.Errorf("job %q: secure_sum: this site refuses round %d: %w", enc.cfg.Job, enc.secure.round.Step+1, why)
}

// drawMasks gives c the masks of its round, in a job with a secure sum. A site without an update sends no masks,
// because the sum would then be that of fewer sites.
func (enc *encoder) drawMasks(c *contribution) error {
	if enc.secure == nil || c.Null {
		return nil
	}
	if err := enc.plan.CheckSummand(c.tensors[0].Float32s(), c.Examples); err != nil {
		return err
	}
	factor, err := aggregate.Factor(enc.plan.SecureSum.Rule, aggregate.Meta{Examples: c.Examples})
	if err != nil {
		return err
	}
	masks, err := enc.secure.Masks(&enc.secure.round)
	if err != nil {
		enc.refuseRound(err)
		return enc.err
	}
	c.masked = &maskedUpdate{masks, factor}
	return nil
}

// maskedPayload returns chunk ci of c in fixed point, followed by a zero, and masked. It returns nil and ends the
// session if the chunk has been masked before.
func (enc *encoder) maskedPayload(c *contribution, ci int) []byte {
	l := enc.plan.Layout
	chunk := l.Chunk(ci)
	words := slices.Grow(enc.secure.words[:0], chunk.Len()+1)[:chunk.Len()+1]
	enc.secure.words = words
	clear(words)
	for _, b := range l.Blocks(nil, ci) {
		if protocol.IsSummed(&l.Tensors[b.Tensor]) {
			vec.AddRounded(words[b.Lo-chunk.Lo:b.Hi-chunk.Lo], [][]float32{c.tensors[0].Float32s()}, b.Lo, []float64{c.masked.factor})
		}
	}
	payload, err := c.masked.Append(enc.sparePayload(), ci, words)
	if err != nil {
		enc.refuseRound(err)
	}
	return payload
}

// addSessionKey adds the site's session key to heartbeat h, in a job with a secure sum.
func (enc *encoder) addSessionKey(h *wire.Header) {
	if enc.secure != nil {
		h.SessionKey = enc.secure.SessionKey()
	}
}
