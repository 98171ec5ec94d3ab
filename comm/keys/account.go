package keys

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/nats-io/jwt/v2"

	"tributary/comm/credentials"
)

// accountClaims returns the cluster's account with this version's roles and all recorded revocations.
func (f *Folder) accountClaims() *jwt.AccountClaims {
	c := jwt.NewAccountClaims(f.secrets.Account.public)
	c.Name = "tributary"
	c.Limits.JetStreamLimits = jwt.JetStreamLimits{MemoryStorage: jwt.NoLimit, DiskStorage: jwt.NoLimit, Streams: jwt.NoLimit, Consumer: jwt.NoLimit}
	for _, role := range roles {
		scope := jwt.NewUserScope()
		scope.Key, scope.Role, scope.Template.Permissions = f.secrets.Roles[role].public, string(role), permissions(role)
		c.SigningKeys.AddScopedSigner(scope)
	}
	for _, key := range f.registry.Revoked {
		revoke(c, key)
	}
	for _, key := range slices.Sorted(maps.Keys(f.registry.Retiring)) {
		c.Tags.Add(fmt.Sprintf(retirementTag, f.registry.Retiring[key].Until.Unix(), key))
	}
	return c
}

// revoke revokes all JWTs of a key. Keys are never reused, so the revocation need not depend on a clock.
func revoke(c *jwt.AccountClaims, key string) { c.RevokeAt(key, time.Unix(math.MaxUint32, 0)) }

// sameRules reports whether two versions of an account have the same roles and revocations.
func sameRules(a, b *jwt.AccountClaims) bool {
	rules := func(c *jwt.AccountClaims) []byte {
		text, _ := json.Marshal([]any{&c.SigningKeys, c.Revocations, c.Tags}) // these types always marshal
		return text
	}
	return bytes.Equal(rules(a), rules(b))
}

// updateAccount signs the account again if its roles or revocations have changed, and saves the registry and the
// brokers' copy of the account.
func (f *Folder) updateAccount() error {
	f.revokeRetiring(func(r retiring) bool { return !time.Now().Before(r.Until) })
	claims := f.accountClaims()
	old, err := jwt.DecodeAccountClaims(f.registry.Account)
	if exists := err == nil; !exists || !sameRules(old, claims) {
		if exists {
			if err := waitUntilAfter(old.IssuedAt); err != nil {
				return err
			}
		}
		if f.registry.Account, err = claims.Encode(f.secrets.Operator.pair); err != nil {
			return err
		}
		f.registry.Unsent = exists
	}
	if err := f.save(); err != nil {
		return err
	}
	return f.writeAccounts()
}

// waitUntilAfter waits until the clock has passed the second issued. Brokers keep the version of an account that was
// issued last, and a JWT counts whole seconds.
func waitUntilAfter(issued int64) error {
	wait := time.Until(time.Unix(issued+1, 0))
	if wait > 5*time.Second {
		return fmt.Errorf("the keys were last changed at %s, and this machine's clock shows %s; set the clock",
			credentials.FormatTime(time.Unix(issued, 0)), credentials.FormatTime(time.Now()))
	}
	time.Sleep(wait)
	return nil
}
