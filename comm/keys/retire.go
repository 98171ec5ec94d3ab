package keys

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/jwt/v2"
)

// NATS cannot schedule a revocation. The account therefore lists the renewed files that still work in its tags, and
// embedded brokers revoke each when its time has come. The next change of the folder makes that an ordinary revocation.

// retirementTag is the format of such a tag: the Unix time and the file's public key.
const retirementTag = "retire:%d:%s"

// retiring describes a file that was renewed and works until a stated time.
type retiring struct {
	Name  string    `json:"name,omitempty"`
	Until time.Time `json:"until"`
}

func (f *Folder) retire(key string, r retiring) {
	if f.registry.Retiring == nil {
		f.registry.Retiring = map[string]retiring{}
	}
	if !slices.Contains(f.registry.Revoked, key) {
		f.registry.Retiring[key] = r
	}
}

// revokeRetiring revokes the renewed files for which due returns true.
func (f *Folder) revokeRetiring(due func(retiring) bool) {
	for key, r := range f.registry.Retiring {
		if due(r) {
			f.addRevoked(key)
		}
	}
}

// retirements returns the time until which each renewed file of an account works, by public key.
func retirements(c *jwt.AccountClaims) map[string]time.Time {
	all := map[string]time.Time{}
	for _, tag := range c.Tags {
		var until int64
		var key string
		if _, err := fmt.Sscanf(tag, retirementTag, &until, &key); err == nil {
			all[strings.ToUpper(key)] = time.Unix(until, 0) // Tags are in lower case.
		}
	}
	return all
}

// RevokeRetired adds the renewed files whose time is over to the revocations of an account, and reports whether it added any.
func RevokeRetired(c *jwt.AccountClaims, now time.Time) (added bool) {
	for key, until := range retirements(c) {
		if _, revoked := c.Revocations[key]; !revoked && !now.Before(until) {
			revoke(c, key)
			added = true
		}
	}
	return added
}
