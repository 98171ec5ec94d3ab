package mask

import (
	"crypto/ecdh"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

// The limits on the size of a roster. Each of two sites could subtract its own update from their sum.
const (
	MinSites = 3
	MaxSites = 100
)

const keyBytes = 32

// secretPrefix starts a secret key, so that it is never taken for a public one.
const secretPrefix = "TRIBUTARY-SECRET-SITE-KEY:"

// NewKey draws a site's lasting key from random. It returns the text of the key file, and the public key for the roster.
func NewKey(random io.Reader) (secret, public string, err error) {
	key, err := drawKey(random)
	if err != nil {
		return "", "", err
	}
	return secretPrefix + base64.StdEncoding.EncodeToString(key.Bytes()), publicText(key), nil
}

// PublicKey returns the public key that belongs to the text of a key file.
func PublicKey(secret string) (string, error) {
	key, err := parseSecret(secret)
	if err != nil {
		return "", err
	}
	return publicText(key), nil
}

// IsPublicKey reports whether text has the form of a public key.
func IsPublicKey(text string) bool { return decodeKey(text) != nil }

// drawKey reads exactly one key from random, so that a simulation can replay it.
func drawKey(random io.Reader) (*ecdh.PrivateKey, error) {
	b := make([]byte, keyBytes)
	if _, err := io.ReadFull(random, b); err != nil {
		return nil, fmt.Errorf("draw a key: %w", err)
	}
	return ecdh.X25519().NewPrivateKey(b)
}

func publicText(key *ecdh.PrivateKey) string {
	return base64.StdEncoding.EncodeToString(key.PublicKey().Bytes())
}

// decodeKey returns the bytes of a key, or nil unless text is their only spelling in base64.
func decodeKey(text string) []byte {
	b, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(b) != keyBytes || base64.StdEncoding.EncodeToString(b) != text {
		return nil
	}
	return b
}

func parseSecret(text string) (*ecdh.PrivateKey, error) {
	encoded, ok := strings.CutPrefix(strings.TrimSpace(text), secretPrefix)
	if !ok || decodeKey(encoded) == nil {
		return nil, errors.New("the key file holds no site's key: want the file that the command site-key wrote")
	}
	return ecdh.X25519().NewPrivateKey(decodeKey(encoded))
}

// agree returns the secret that the owners of two keys share. It refuses a public key that would fix the result.
func agree(own *ecdh.PrivateKey, public string) ([]byte, error) {
	other, err := ecdh.X25519().NewPublicKey(decodeKey(public))
	if err != nil {
		return nil, err
	}
	return own.ECDH(other)
}

// Entry is a site's name with one of its public keys.
type Entry struct{ Name, Key string }

// Roster lists the sites of a consortium and their lasting keys, in the order of their names.
type Roster []Entry

var siteName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

// ParseRoster reads lines of the form "NAME KEY", in any order. It skips empty lines and comments, which start with #.
// Its errors never quote a malformed line, which may be a secret.
func ParseRoster(lines []string) (Roster, error) {
	var r Roster
	for i, line := range lines {
		if strings.ContainsRune(line, 0) { // Windows PowerShell redirects output as UTF-16.
			return nil, fmt.Errorf("line %d of the roster has zero bytes, as UTF-16 has: save the file as UTF-8", i+1)
		}
		line, _, _ = strings.Cut(strings.TrimPrefix(line, "\ufeff"), "#")
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		if len(words) != 2 || !siteName.MatchString(words[0]) || !IsPublicKey(words[1]) {
			return nil, fmt.Errorf("line %d of the roster is not a site's name and public key: "+
				"want a line that the command site-key printed", i+1)
		}
		r = append(r, Entry{words[0], words[1]})
	}
	slices.SortFunc(r, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	return r, r.check()
}

func (r Roster) check() error {
	owners := map[string]string{}
	for i, site := range r {
		if i > 0 && r[i-1].Name == site.Name {
			return fmt.Errorf("the roster has the name %s twice: want one line for each site", site.Name)
		}
		if other, taken := owners[site.Key]; taken {
			return fmt.Errorf("the roster has one key for %s and %s: each site must make its own", other, site.Name)
		}
		owners[site.Key] = site.Name
	}
	if len(r) < MinSites || len(r) > MaxSites {
		return fmt.Errorf("the roster has %d sites: want %d to %d", len(r), MinSites, MaxSites)
	}
	return nil
}

// Lines returns the roster in the form that [ParseRoster] reads.
func (r Roster) Lines() (lines []string) {
	for _, site := range r {
		lines = append(lines, site.Name+" "+site.Key)
	}
	return lines
}

// Names returns the names of the sites.
func (r Roster) Names() (names []string) {
	for _, site := range r {
		names = append(names, site.Name)
	}
	return names
}

// FirstDifference returns the first name that only one of the rosters has, or that has two different keys in them. It
// returns "" if the rosters are equal.
func (r Roster) FirstDifference(other Roster) string {
	first := ""
	for _, site := range slices.Concat(r, other) {
		if slices.Contains(r, site) != slices.Contains(other, site) && (first == "" || site.Name < first) {
			first = site.Name
		}
	}
	return first
}
