// Package credentials reads and writes the file with which one party connects to a cluster. The file is a NATS
// credentials file, followed by the brokers' addresses, the cluster's certificate authority and, for administrators,
// the gossip key. Package keys issues such files, and docs/internals/protocol.md describes the format.
package credentials

import (
	"bytes"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"
)

// File is the content of a credentials file. A file from another issuer, such as nsc, has no Role, and only its Path,
// Name, Expires, JWT and Seed are set.
type File struct {
	Path    string // where the file was read, for messages
	Name    string
	Role    Role
	Jobs    []string  // the jobs that a worker or pool is limited to; nil means all jobs
	Expires time.Time // zero means never
	// Proxy is true if a proxy terminates TLS at Addresses, so that clients verify its host name against the system's
	// certificate authorities.
	Proxy     bool
	Addresses []string // the brokers' URLs
	Authority *x509.Certificate

	JWT, Seed string
	GossipKey string // in base64; only administrators have it
}

// String describes the file without its secrets.
func (f File) String() string { return fmt.Sprintf("credentials of %q in %s", f.Name, f.Path) }

// GoString does the same for %#v.
func (f File) GoString() string { return f.String() }

// section is one delimited part of a file.
type section struct {
	label, what string
	pattern     *regexp.Regexp // matches the section in a file without white space
}

func newSection(label, what string) section {
	name := strings.ReplaceAll(label, " ", "")
	return section{label, what, regexp.MustCompile(`-{3,}BEGIN` + name + `-{3,}(.*?)-{3,}END` + name)}
}

var (
	jwtSection       = newSection("NATS USER JWT", "the user's JWT")
	seedSection      = newSection("USER NKEY SEED", "the user's key")
	brokersSection   = newSection("TRIBUTARY BROKERS", "the list of brokers")
	gossipSection    = newSection("TRIBUTARY GOSSIP KEY", "the gossip key")
	authoritySection = newSection("CERTIFICATE", "the certificate authority")
)

func (s section) find(compact string) string {
	if m := s.pattern.FindStringSubmatch(compact); m != nil {
		return m[1]
	}
	return ""
}

// invalid returns the error for a section whose content is absent or cannot be used.
func (s section) invalid(content string) error {
	state := "damaged"
	if content == "" {
		state = "missing or cut off"
	}
	return fmt.Errorf("%s (BEGIN %s) is %s; copy the whole file again", s.what, s.label, state)
}

// maxFileBytes is far above the size of any credentials file.
const maxFileBytes = 1 << 20

// Read reads and parses the file at path. It does not check the file's dates; see [File.Check].
func Read(path string) (*File, error) {
	in, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("credentials: %w", err)
	}
	defer in.Close()
	text, err := io.ReadAll(io.LimitReader(in, maxFileBytes))
	if err != nil {
		return nil, fmt.Errorf("credentials: %w", err)
	}
	f, err := Parse(text)
	if err != nil {
		return nil, fmt.Errorf("credentials file %s: %w", path, err)
	}
	f.Path = path
	return f, nil
}

// Parse parses a credentials file. It ignores all white space, so it accepts Windows line ends and lines that a mail
// program has wrapped or indented. An error names the part that is missing or damaged.
func Parse(text []byte) (*File, error) {
	compact := string(bytes.Join(bytes.Fields(text), nil))
	f := &File{JWT: jwtSection.find(compact), Seed: seedSection.find(compact)}
	if f.JWT == "" && f.Seed == "" && !f.takeOtherLabels(text) {
		return nil, errors.New("it contains no NATS credentials; use a .creds file, which tributary keys DIR --add NAME creates")
	}
	claims, err := jwt.DecodeUserClaims(f.JWT)
	if err != nil {
		return nil, jwtSection.invalid(f.JWT)
	}
	key, err := nkeys.FromSeed([]byte(f.Seed))
	if err != nil {
		return nil, seedSection.invalid(f.Seed)
	}
	if f.takeClaims(claims); f.Role == "" {
		return f, nil
	}
	if public, err := key.PublicKey(); err != nil || public != claims.Subject {
		return nil, errors.New("its JWT and its key come from different files; copy the whole file again")
	}
	return f, f.takeCluster(compact)
}

// takeOtherLabels reads the JWT and the key as NATS clients do, which accept any labels. It reports whether it found both.
func (f *File) takeOtherLabels(text []byte) bool {
	token, err := nkeys.ParseDecoratedJWT(text)
	if err != nil {
		return false
	}
	key, err := nkeys.ParseDecoratedUserNKey(text)
	if err != nil {
		return false
	}
	seed, err := key.Seed()
	f.JWT, f.Seed = token, string(seed)
	return err == nil
}

// takeCluster reads the sections that follow the NATS credentials.
func (f *File) takeCluster(compact string) error {
	list := brokersSection.find(compact)
	for address := range strings.SplitSeq(list, ",") {
		url, err := ParseAddress(address, f.Proxy)
		if err != nil {
			return brokersSection.invalid(list)
		}
		f.Addresses = append(f.Addresses, url)
	}
	encoded := authoritySection.find(compact)
	der, err := base64.StdEncoding.DecodeString(encoded)
	if err == nil {
		f.Authority, err = x509.ParseCertificate(der)
	}
	if err != nil || f.Authority.CheckSignatureFrom(f.Authority) != nil {
		return authoritySection.invalid(encoded)
	}
	if f.Role == Administrator {
		f.GossipKey = gossipSection.find(compact)
		if key, err := base64.StdEncoding.DecodeString(f.GossipKey); err != nil || len(key) != 32 {
			return gossipSection.invalid(f.GossipKey)
		}
	}
	return nil
}

// Format returns the text of the file. The JWT and the key come first, because NATS clients read the first two sections.
func (f *File) Format() []byte {
	var b bytes.Buffer
	write := func(s section, content string) {
		if content != "" {
			fmt.Fprintf(&b, "-----BEGIN %s-----\n%s\n------END %s------\n\n", s.label, content, s.label)
		}
	}
	if f.Role != "" {
		fmt.Fprintf(&b, "Tributary credentials of %s. Keep this file secret.\nIt allows %s.\n\n", f.Name, f.Allows())
	}
	write(jwtSection, f.JWT)
	write(seedSection, f.Seed)
	write(brokersSection, strings.Join(f.Addresses, ","))
	write(gossipSection, f.GossipKey)
	if f.Authority != nil {
		b.Write(pem.EncodeToMemory(&pem.Block{Type: authoritySection.label, Bytes: f.Authority.Raw}))
	}
	return b.Bytes()
}
