package replica

import (
	"crypto/ecdh"
	"crypto/sha256"
	"crypto/subtle"
	"time"

	"tributary/internal/core/privacy"
)

// Both shards of a private job must add the same noise, so the backup needs the primary's key. The stream may pass
// through a broker, so the key is encrypted: the backup sends an X25519 public key, and the primary's first input holds
// its own public key and the noise key under a pad that both derive. Each pad is used once.

const (
	publicLen = 32
	secretLen = publicLen + len(privacy.Key{})
)

func (r *Replica) private() bool {
	return r.cfg.Shard.Privacy != nil && r.cfg.Shard.Secret != privacy.Key{}
}

// exchangeKey derives the replica's key pair from the random key that its driver has configured.
func (r *Replica) exchangeKey() *ecdh.PrivateKey {
	seed := sha256.Sum256(append([]byte("tributary stream exchange"), r.cfg.Shard.Secret[:]...))
	key, _ := ecdh.X25519().NewPrivateKey(seed[:]) // It accepts any 32 bytes.
	return key
}

// masked encrypts or decrypts a noise key for the replica with the given public key.
func (r *Replica) masked(key, public []byte) (out privacy.Key, err error) {
	peer, err := ecdh.X25519().NewPublicKey(public)
	if err != nil {
		return out, err
	}
	shared, err := r.exchangeKey().ECDH(peer)
	if err != nil {
		return out, err
	}
	pad := sha256.Sum256(append([]byte("tributary stream pad"), shared...))
	subtle.XORBytes(out[:], key, pad[:])
	return out, nil
}

// sendSecret begins the stream of a private job, once the backup's public key has arrived.
func (r *Replica) sendSecret(public []byte, now time.Duration) {
	key, err := r.masked(r.cfg.Shard.Secret[:], public)
	if err != nil {
		r.stats.Damaged++
		return
	}
	led := r.unstarted
	r.unstarted = nil
	r.submit(input{kind: secret, text: string(r.exchangeKey().PublicKey().Bytes()) + string(key[:])}, now)
	r.submit(r.recordInput(led), now)
}

// takeSecret gives the backup's shard the primary's key. If the key cannot be decrypted, the shard gets none and halts.
func (r *Replica) takeSecret(text string) {
	if r.role == Backup {
		key, _ := r.masked([]byte(text[publicLen:]), []byte(text[:publicLen]))
		r.sh.SetSecret(key)
	}
}
