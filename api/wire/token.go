package wire

import (
	"fmt"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// Token is the JSON form of a token, without its secret.
type Token struct {
	Name    string       `json:"name"`
	Rights  []ring.Grant `json:"rights"`
	Expires time.Time    `json:"expires_at,omitzero"`
	// FormerExpires is when the previous secret expires after a rotation.
	FormerExpires time.Time `json:"former_expires_at,omitzero"`
	// Creator is who issued the token's current secret: "token NAME", "administrator" for the holder of the cluster
	// secret, or "anonymous". It is empty for tokens issued before the cluster was upgraded to data format level 3,
	// which added the field.
	Creator string `json:"creator,omitempty"`
}

// Tokens lists tokens, sorted by name.
type Tokens struct {
	Tokens []Token `json:"tokens"`
}

// NewToken is a token with its secret, which the API returns only once.
type NewToken struct {
	Token
	Secret string `json:"token"`
	// Capped reports that the token, or its former secret, expires earlier than requested because the
	// caller's own token expires then.
	Capped bool `json:"capped,omitempty"`
}

// TokenRecord is a token with the hashes of its secrets, for backups. The hashes do not depend on the
// cluster, so the same secrets are valid in any cluster that imports the record.
type TokenRecord struct {
	Token
	Hash       []byte `json:"hash"`
	FormerHash []byte `json:"former_hash,omitempty"`
}

// TokenExport holds the records of all tokens, sorted by name.
type TokenExport struct {
	Tokens []TokenRecord `json:"tokens"`
}

// ImportedToken is the result of importing a TokenRecord: the token as the cluster now stores it.
type ImportedToken struct {
	Token
	// Existed reports that the cluster already had the token, and left it unchanged.
	Existed bool `json:"existed,omitempty"`
	// Capped reports that the token expires earlier than its record says, because it may not outlive the token that
	// imported it.
	Capped bool `json:"capped,omitempty"`
}

// TokenRecordOf returns the record of a token.
func TokenRecordOf(t ring.Token) TokenRecord {
	return TokenRecord{Token: TokenOf(t), Hash: t.Hash, FormerHash: t.Former}
}

// Stored is the inverse of TokenRecordOf.
func (r TokenRecord) Stored() ring.Token {
	return ring.Token{
		Name: r.Name, Hash: r.Hash, Rights: r.Rights, Expires: expiryMillis(r.Expires),
		Former: r.FormerHash, FormerExpires: expiryMillis(r.FormerExpires), Creator: r.Creator,
	}
}

// expiryMillis converts an expiry to its stored form. Only the zero time may become 0, which means never.
func expiryMillis(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return max(t.UnixMilli(), 1)
}

// TokenOf converts a token to its JSON form.
func TokenOf(t ring.Token) Token {
	out := Token{Name: t.Name, Rights: t.Rights, Creator: t.Creator}
	if t.Expires != 0 {
		out.Expires = time.UnixMilli(t.Expires).UTC()
	}
	if t.FormerExpires != 0 {
		out.FormerExpires = time.UnixMilli(t.FormerExpires).UTC()
	}
	return out
}

// TokenChange is the body of a request that creates or rotates a token. An empty Rights or TTL keeps the current value.
// Without Overlap, the previous secret becomes invalid immediately.
type TokenChange struct {
	Rights  []ring.Grant `json:"rights,omitempty"`
	TTL     string       `json:"ttl,omitempty"`     // lifetime: a Go duration, or "none"
	Overlap string       `json:"overlap,omitempty"` // how long the previous secret stays valid: a Go duration, or "none"
}

// Apply returns t with the change applied and hash as the hash of its new secret. It fails if a duration is invalid, or
// if the token has expired and TTL is empty.
func (c TokenChange) Apply(t ring.Token, hash []byte, now time.Time) (ring.Token, error) {
	old := t
	t.Hash = hash
	t.Former = nil
	t.FormerExpires = 0
	if c.Rights != nil {
		t.Rights = c.Rights
	}
	if c.TTL != "" {
		ttl, err := request.ParseTTL(c.TTL)
		if err != nil {
			return t, err
		}
		t.Expires = 0
		if ttl > 0 {
			t.Expires = now.Add(ttl).UnixMilli()
		}
	}
	if t.Expires != 0 && t.Expires <= now.UnixMilli() {
		return t, fmt.Errorf("%w: the token has expired; set a new ttl", request.ErrBadValue)
	}
	if c.Overlap == "" || old.Hash == nil {
		return t, nil
	}
	overlap, err := request.ParseTTL(c.Overlap)
	if err == nil && overlap > 0 {
		t.Former = old.Hash
		t.FormerExpires = now.Add(overlap).UnixMilli()
		if old.Expires != 0 {
			t.FormerExpires = min(t.FormerExpires, old.Expires)
		}
	}
	return t, err
}
