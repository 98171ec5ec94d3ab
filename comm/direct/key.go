package direct

import (
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"
)

// Credentials are the secrets that a client must present to an endpoint, the same as at the broker. The zero value
// requires none.
type Credentials struct {
	Token    string `json:"auth_token,omitempty"`
	User     string `json:"user,omitempty"`
	Password string `json:"pass,omitempty"`
	Key      *Key   `json:"-"`
}

// Key is a NATS NKey, with which a client signs an endpoint's nonce. An endpoint accepts clients that have its own key.
// It does not validate JWTs; clients with one use [Endpoint.Admit].
type Key struct {
	pair   nkeys.KeyPair
	public string
	hasJWT bool
}

// ReadKey parses an NKey seed, or a NATS credentials file with a seed and a JWT.
func ReadKey(file []byte) (*Key, error) {
	pair, err := nkeys.ParseDecoratedUserNKey(file)
	if err != nil {
		return nil, fmt.Errorf("no seed of a user's NKey in it: %w", err)
	}
	k := &Key{pair: pair}
	if k.public, err = pair.PublicKey(); err != nil {
		return nil, err
	}
	if !strings.Contains(string(file), "BEGIN NATS USER JWT") {
		return k, nil
	}
	token, err := nkeys.ParseDecoratedJWT(file)
	if err != nil {
		return nil, err
	}
	if _, err := jwt.DecodeUserClaims(token); err != nil {
		return nil, fmt.Errorf("its JWT: %w", err)
	}
	k.hasJWT = true
	return k, nil
}

// hello is the body of a client's CONNECT line.
type hello struct {
	Credentials
	position
	Job       string `json:"job,omitempty"` // Job and Worker accompany Access
	Worker    string `json:"worker,omitempty"`
	Access    string `json:"access,omitempty"`
	Name      string `json:"name"`
	Lang      string `json:"lang,omitempty"`
	Protocol  int    `json:"protocol,omitempty"`
	Lossless  int    `json:"lossless,omitempty"` // 1: the client decodes, and wants the terms of coding
	NKey      string `json:"nkey,omitempty"`
	Signature string `json:"sig,omitempty"`
}

// sign adds a signature of the endpoint's nonce to h, if h has a key without a JWT.
func (h *hello) sign(nonce string) error {
	k := h.Key
	if k == nil || k.hasJWT || nonce == "" {
		return nil
	}
	sig, err := k.pair.Sign([]byte(nonce))
	if err != nil {
		return err
	}
	h.Signature = base64.RawURLEncoding.EncodeToString(sig)
	h.NKey = k.public
	return nil
}

// accepts reports whether h presents the credentials c, including a valid signature of nonce if c has a key.
func (c Credentials) accepts(h *hello, nonce string) bool {
	same := func(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }
	if !same(c.Token, h.Token) || !same(c.User, h.User) || !same(c.Password, h.Password) {
		return false
	}
	if c.Key == nil {
		return true
	}
	if c.Key.hasJWT || !same(c.Key.public, h.NKey) {
		return false
	}
	pub, err := nkeys.FromPublicKey(h.NKey)
	if err != nil {
		return false
	}
	sig, err := base64.RawURLEncoding.DecodeString(h.Signature)
	return err == nil && pub.Verify([]byte(nonce), sig) == nil
}
