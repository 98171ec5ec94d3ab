// Package mask hides the updates of federated sites behind pairwise masks, which cancel in the sum over all sites of a
// roster. It trusts nothing that servers say: masks cancel only if all sites agree on a [Round], and no mask is used
// twice. docs/internals/protocol.md specifies the derivation under "Secure sum".
package mask

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
)

// label separates the hashes and keys of this version of the protocol from all others.
const label = "tributary secure sum 1"

// ErrUsed is returned instead of a mask that has hidden other values, because their difference would be in the clear.
var ErrUsed = errors.New("the servers ask for a second update under the same masks")

// Site holds the secrets of one process of a site. It is used by one goroutine.
type Site struct {
	name    string
	roster  Roster
	lasting *ecdh.PrivateKey
	session *ecdh.PrivateKey // never leaves this process, so no other process can repeat its masks
	used    map[[sha256.Size]byte]bool
}

// NewSite returns the named site of the roster, with a session key that it draws from random. secret is the text of the
// site's key file.
func NewSite(name, secret string, roster Roster, random io.Reader) (*Site, error) {
	lasting, err := parseSecret(secret)
	if err != nil {
		return nil, err
	}
	if !slices.Contains(roster.Names(), name) {
		return nil, fmt.Errorf("the roster has no site %s: join under the name that the key was made for", name)
	}
	if !slices.Contains(roster, Entry{name, publicText(lasting)}) {
		return nil, fmt.Errorf("the roster has another key for %s: want the key file that was made with its line", name)
	}
	session, err := drawKey(random)
	if err != nil {
		return nil, err
	}
	return &Site{name, roster, lasting, session, map[[sha256.Size]byte]bool{}}, nil
}

// SessionKey returns the public half of the process's session key.
func (s *Site) SessionKey() string { return publicText(s.session) }

// Round holds everything that the sites must agree on in one attempt at a round.
type Round struct {
	Job, Params         [sha256.Size]byte // digests of the job's settings, and of the model that the site trains from
	Timeline, Step, Try uint64
	Sessions            map[string]string // the public session key of each site, by name
}

// Check returns an error unless the site may send an update in round r.
func (s *Site) Check(r *Round) error {
	for _, site := range s.roster {
		if !IsPublicKey(r.Sessions[site.Name]) {
			return fmt.Errorf("the servers have opened a round without site %s of the roster", site.Name)
		}
	}
	switch {
	case len(r.Sessions) != len(s.roster):
		return errors.New("the servers have opened a round with a site that is not in the roster")
	case r.Sessions[s.name] != s.SessionKey():
		return errors.New("the servers have opened a round without this process's session key")
	case s.used[s.salt(r)]:
		return ErrUsed
	}
	return nil
}

func (s *Site) salt(r *Round) [sha256.Size]byte {
	text := fmt.Appendf(nil, "%s\n%x\n%x\n%d %d %d\n", label, r.Job, r.Params, r.Timeline, r.Step, r.Try)
	for _, site := range s.roster {
		text = fmt.Appendf(text, "%s %s %s\n", site.Name, site.Key, r.Sessions[site.Name])
	}
	return sha256.Sum256(text)
}

// Masks returns the masks for the site's update in round r. It does so only once for a round.
func (s *Site) Masks(r *Round) (*Masks, error) {
	if err := s.Check(r); err != nil {
		return nil, err
	}
	salt := s.salt(r)
	s.used[salt] = true
	m := &Masks{used: map[int]bool{}}
	for _, other := range s.roster {
		if other.Name == s.name {
			continue
		}
		block, err := s.pairCipher(other, r.Sessions[other.Name], salt[:])
		if err != nil {
			return nil, fmt.Errorf("the keys of site %s: %w", other.Name, err)
		}
		sign := int64(1)
		if other.Name < s.name {
			sign = -1
		}
		m.pairs = append(m.pairs, pair{block, sign})
	}
	return m, nil
}

// pairCipher returns the cipher that the site shares with another. The lasting keys keep out servers that forge a
// session key, and the session keys protect past rounds if a key file is stolen.
func (s *Site) pairCipher(other Entry, sessionKey string, salt []byte) (cipher.Block, error) {
	lasting, err := agree(s.lasting, other.Key)
	if err != nil {
		return nil, err
	}
	session, err := agree(s.session, sessionKey)
	if err != nil {
		return nil, err
	}
	info := label + " " + min(s.name, other.Name) + " " + max(s.name, other.Name)
	key, err := hkdf.Key(sha256.New, slices.Concat(lasting, session), salt, info, keyBytes)
	if err != nil {
		return nil, err
	}
	return aes.NewCipher(key)
}

// Masks hides the chunks of one update.
type Masks struct {
	pairs  []pair
	used   map[int]bool // by chunk
	stream [8 * spanWords]byte
}

// pair is the source of the masks that one of two sites adds and the other subtracts.
type pair struct {
	block cipher.Block
	sign  int64
}

// spanWords is the number of words that are masked at a time, so that they stay in the nearest cache.
const spanWords = 1024

var zeros [8 * spanWords]byte

// Append masks the words of a chunk in place, modulo 2⁶⁴, and appends them to dst in little-endian order. It does so
// only once for a chunk. dst never holds an unmasked word.
func (m *Masks) Append(dst []byte, chunk int, words []int64) ([]byte, error) {
	if m.used[chunk] {
		return nil, ErrUsed
	}
	m.used[chunk] = true
	var counter [aes.BlockSize]byte
	binary.BigEndian.PutUint64(counter[:], uint64(chunk))
	streams := make([]cipher.Stream, len(m.pairs))
	for i, p := range m.pairs {
		streams[i] = cipher.NewCTR(p.block, counter[:])
	}
	dst = slices.Grow(dst, 8*len(words))
	for span := range slices.Chunk(words, spanWords) {
		for i, p := range m.pairs {
			streams[i].XORKeyStream(m.stream[:], zeros[:8*len(span)])
			addStream(span, &m.stream, p.sign)
		}
		for _, word := range span {
			dst = binary.LittleEndian.AppendUint64(dst, uint64(word))
		}
	}
	return dst, nil
}

func addStream(words []int64, stream *[8 * spanWords]byte, sign int64) {
	for i := range min(len(words), spanWords) {
		words[i] += sign * int64(binary.LittleEndian.Uint64(stream[8*i:8*i+8]))
	}
}
