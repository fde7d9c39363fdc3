package access

import (
	"cmp"
	"fmt"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/ring/secret"
)

// Caller is the sender of a request. A nil Caller has all rights. A Caller is not safe for concurrent use.
type Caller struct {
	authorizer *Authorizer
	err        error // set if the cluster settings, and so the tokens, are not available yet
	anonymous  string
	tokens     *ring.Tokens
	header     []string

	identified bool // the token has been validated; see Caller.identify
	token      *ring.Token
	expiry     int64 // expiry of the secret in the request, which after a rotation may be the token's previous secret
	admin      bool
	why        Why    // why the token is invalid, or "" if it is valid
	reason     string // explains in detail why an admin token is invalid
}

// Why is the reason for a denial, as used in metric labels and the audit log.
type Why string

// The reasons for a denial.
const (
	Missing   Why = "missing"   // the request has no token
	Malformed Why = "malformed" // the token is not in a format that Henge issues
	Unknown   Why = "unknown"   // the token belongs to another cluster, or was revoked or rotated
	Expired   Why = "expired"
	Forbidden Why = "forbidden" // the token lacks the right
)

// Denial is the error for a request that lacks a right. It matches request.ErrForbidden if the token is valid, and
// request.ErrUnauthenticated otherwise.
type Denial struct {
	Why      Why
	Right    Right
	Bucket   string // empty for a cluster-wide right
	Token    string // the token's name, or "" if the token is missing or invalid
	Hint     string // a remedy for the operator, or ""
	reason   string
	hasToken bool // the request has a token, valid or not
}

// Challenge returns the value of the WWW-Authenticate header, from which a client can determine whether to renew its
// token (RFC 6750). It never offers Basic, because a browser would then prompt for a token, and attach it to later
// requests by itself, including those that other sites cause.
func (d *Denial) Challenge() string {
	switch {
	case d.Why == Forbidden:
		return `Bearer realm="henge", error="insufficient_scope"`
	case d.hasToken:
		return `Bearer realm="henge", error="invalid_token"`
	}
	return `Bearer realm="henge"`
}

// Error names the required right, the bucket and the problem with the token.
func (d *Denial) Error() string {
	required := "the right " + string(d.Right)
	if d.Right == AnyToken {
		required = "a token"
	}
	if d.Bucket != "" {
		required += fmt.Sprintf(" on the bucket %.80q", d.Bucket)
	}
	reason := map[Why]string{
		Missing: "the request has no token", Malformed: "the Authorization header does not contain a Henge token",
		Unknown: "the token is unknown to this node", Expired: "the token has expired",
	}[d.Why]
	if d.Why == Forbidden {
		return WithHint(fmt.Sprintf("%v: the token %q lacks %s", request.ErrForbidden, d.Token, required), d.Hint)
	}
	return WithHint(fmt.Sprintf("%v: %s is required, but %s", request.ErrUnauthenticated, required, cmp.Or(d.reason, reason)), d.Hint)
}

// WithHint appends a hint, which may be empty, to the message that rejects a client.
func WithHint(message, hint string) string {
	if hint == "" {
		return message
	}
	return message + "; " + hint
}

// Unwrap returns request.ErrForbidden or request.ErrUnauthenticated.
func (d *Denial) Unwrap() error {
	if d.Why == Forbidden {
		return request.ErrForbidden
	}
	return request.ErrUnauthenticated
}

// Need returns nil if the caller has the right r. For a bucket right, bucket is a name, or a prefix followed by *. The
// error is a *Denial, or the error from Authorizer.Settings if the node has no settings yet.
func (c *Caller) Need(r Right, bucket string) error {
	if c == nil || r.isAnonymousRight(c.anonymous) {
		return nil
	}
	c.identify()
	switch {
	case c.admin, c.why == "" && r.isGrantedBy(c.token.Rights, bucket):
		return nil
	case c.err != nil:
		return c.err
	}

	d := &Denial{Why: c.why, Right: r, reason: c.reason, hasToken: extractToken(c.header) != ""}
	if c.why == "" {
		d.Why = Forbidden
		d.Token = c.token.Name
	}
	if c.authorizer.Hint != nil {
		d.Hint = c.authorizer.Hint()
	}

	// Only the rights that apply to a bucket name it in the denial.
	if r != AnyToken && r != Metrics && r != Admin {
		d.Bucket = bucket
	}
	return d
}

// Name identifies the caller in the audit log.
func (c *Caller) Name() string {
	if c == nil {
		return "anonymous"
	}
	c.identify()
	switch {
	case c.admin:
		return "administrator"
	case c.why == "":
		return "token " + c.token.Name
	}
	return "anonymous"
}

// Expiry returns when the caller's token expires, as Unix time in milliseconds. It is 0 for a token that never
// expires, for an anonymous caller, and for the holder of the cluster secret, who can sign a new token at any time.
func (c *Caller) Expiry() int64 {
	if c == nil {
		return 0
	}
	c.identify()
	return c.expiry
}

// IsToken reports whether the caller authenticated with the token of this name.
func (c *Caller) IsToken(name string) bool {
	if c == nil {
		return false
	}
	c.identify()
	return c.token != nil && c.token.Name == name
}

// identify validates the token on first use.
func (c *Caller) identify() {
	if c.identified {
		return
	}
	c.identified = true

	token := extractToken(c.header)

	// Issued tokens are looked up by their hash. Anything of another form can only be an administrator's token.
	h, wellFormed := hashToken(token)
	var e secretEntry
	known := false
	if wellFormed {
		e, known = c.authorizer.lookup(c.tokens, h)
	}

	switch {
	case known && e.expires != 0 && e.expires <= time.Now().UnixMilli():
		c.why = Expired
	case known:
		c.token = e.token
		c.expiry = e.expires
	case wellFormed:
		c.why = Unknown
	case len(c.header) == 0:
		c.why = Missing
	case c.authorizer.IsAdmin != nil && token != "" && c.authorizer.IsAdmin(token):
		c.admin = true
	case c.authorizer.IsAdmin != nil && c.diagnoseAdminToken(token):
	default:
		c.why = Malformed
	}
}

// diagnoseAdminToken records why a token in the admin format was not accepted: it was signed with another secret, or
// has expired. It returns false if the token has another format.
func (c *Caller) diagnoseAdminToken(token string) bool {
	age, ok := secret.TokenAge(token, time.Now())
	switch {
	case !ok:
		return false
	case age < secret.TokenTime:
		c.why = Unknown
		c.reason = "the token was not signed with the secret of this cluster"
	default:
		c.why = Expired
		c.reason = fmt.Sprintf("the token was signed %v ago by this node's clock, but is valid for only %v: compare the clocks of both machines", age, secret.TokenTime)
	}
	return true
}
