package wire

import (
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/hengedb/henge/replication/request"
)

// Header names, in net/http's canonical form, and media types.
const (
	Context     = "Henge-Context"    // request and response: causal context
	Acks        = "Henge-Acks"       // response: how many nodes acknowledged a write; see FormatReceipt
	Need        = "Henge-Need"       // response: the write quorum W that was applied
	Created     = "Henge-Created"    // response: "true" if a write gave a missing key a value
	Answers     = "Henge-Answers"    // response: how many nodes responded to a read; see FormatAnswers
	Siblings    = "Henge-Siblings"   // number of the key's siblings known to the coordinator
	SiblingID   = "Henge-Sibling-Id" // identifies one of a key's siblings
	Operation   = "Henge-Operation"  // request and response: the operation ID, which identifies a write across retries
	MetaPrefix  = "Henge-Meta-"      // request and response: user metadata
	TTL         = "Henge-Ttl"        // TTL of a write: a Go duration, or "none"
	ExpiresAt   = "Henge-Expires-At" // request and response: expiry time, in RFC 3339
	Idempotency = "Idempotency-Key"  // request: like Operation, but net/http resends a request that has it
	Trace       = "Traceparent"      // W3C trace context
	ClusterID   = "Henge-Cluster"    // cluster ID that the client expects, or that the node has
	KeySent     = "Henge-Key"        // percent-encoded copy of the key; see KeyHeader
	// IfExpiresAt makes a write conditional on the value's expiry time (request.WriteOptions.IfExpires).
	IfExpiresAt = "If-Expires-At"
	// OneWinner, with the value "true", is request.WriteOptions.OneWinner.
	OneWinner = "One-Winner"
	// Backdate is request.WriteOptions.Backdate, in RFC 3339.
	Backdate = "Backdate"
	// RetryAge is the time since the first attempt of a write was sent, in milliseconds (request.WriteOptions.RetryAge).
	RetryAge = "Retry-Age"
	// AttemptDeadline is the cluster time, in Unix milliseconds, at which an attempt of a write expires. A node responds
	// to it with Time, the current cluster time in the same form.
	AttemptDeadline = "Attempt-Deadline"
	// ExpiredStatus, with the value 409, replaces the status 408 of an attempt that has missed its deadline, because
	// browsers resend a request after 408.
	ExpiredStatus = "Expired-Status"
	// ReadIntent, with the value IntentUpdate, is request.ReadOptions.ForUpdate.
	ReadIntent   = "Read-Intent"
	IntentUpdate = "update"
	// UpdateAge is request.ReadOptions.UpdateAge, in milliseconds.
	UpdateAge = "Update-Age"
	Time      = "Henge-Time"
	// DefaultTimeout carries a client's fallback timeout, which the node applies if neither the query string nor the
	// cluster settings specify one.
	DefaultTimeout = "Henge-Default-Timeout"
	// Priority is the request header of RFC 9218. A node throttles requests with the value PriorityBulk, the lowest
	// urgency, in favor of others.
	Priority     = "Priority"
	PriorityBulk = "u=7"
	NDJSON       = "application/x-ndjson"
	MergePatch   = "application/merge-patch+json"      // RFC 7396
	Update       = "application/vnd.henge.update+json" // edits to a JSON document, encoded as document.Update
	Octets       = "application/octet-stream"          // default type of a value
)

// Quote converts a bare ETag, as package request uses it, to an HTTP entity tag.
func Quote(tag string) string { return `"` + tag + `"` }

// QuoteCondition converts a condition of request.WriteOptions to the value of its header.
func QuoteCondition(tag string) string {
	if tag == "" || tag == "*" {
		return tag
	}
	return Quote(tag)
}

// etagPattern matches all ETags of values, and leaves room for new forms.
var etagPattern = regexp.MustCompile(`^[0-9a-f]{16}[0-9a-z-]*$`)

// CheckIfNoneMatch rejects a condition that is neither * nor a bare ETag, such as "true" or a file name to which a shell has
// expanded *. No value has such a tag, so the write would be unconditional. In IfMatch, it fails the write anyway.
//
// The header If-None-Match is not checked in this way, because RFC 9110 allows any tag in quotes.
func CheckIfNoneMatch(tag string) error {
	if tag == "" || tag == "*" || etagPattern.MatchString(tag) {
		return nil
	}
	return fmt.Errorf(`%w: the if-none-match condition %.40q is not an ETag; pass "*", which a shell needs in quotes, to require that the key is absent`,
		request.ErrBadValue, tag)
}

// Unquote is the inverse of Quote. If tag is not a strong entity tag, ok is false.
func Unquote(tag string) (inner string, ok bool) {
	if len(tag) < 2 || tag[0] != '"' || tag[len(tag)-1] != '"' {
		return "", false
	}
	inner = tag[1 : len(tag)-1]
	for i := range len(inner) {
		if inner[i] == '"' || inner[i] < 0x21 || inner[i] == 0x7f {
			return "", false
		}
	}
	return inner, true
}

// FormatReceipt returns the value of the Acks header, such as "2/3; primary=2; durable=2; hinted=1".
func FormatReceipt(r request.Receipt) string {
	b := appendFraction(make([]byte, 0, 48), r.Acks, r.Replicas)
	b = appendParam(b, "primary", r.Primary)
	b = appendParam(b, "durable", r.Durable)
	b = appendParam(b, "hinted", r.Hinted)
	return string(b)
}

// ParseReceipt is the inverse of FormatReceipt. It ignores unknown parameters, which a newer node may send.
func ParseReceipt(s string) (request.Receipt, error) {
	var r request.Receipt
	err := parseCounts(s, &r.Acks, &r.Replicas, map[string]*int{"primary": &r.Primary, "durable": &r.Durable, "hinted": &r.Hinted})
	if err != nil {
		return request.Receipt{}, err
	}
	return r, nil
}

// FormatAnswers returns the value of the Answers header, such as "2/2; primary=2".
func FormatAnswers(a request.Answers) string {
	b := appendFraction(make([]byte, 0, 24), a.Got, a.Need)
	return string(appendParam(b, "primary", a.Primary))
}

// ParseAnswers is the inverse of FormatAnswers.
func ParseAnswers(s string) (request.Answers, error) {
	var a request.Answers
	if err := parseCounts(s, &a.Got, &a.Need, map[string]*int{"primary": &a.Primary}); err != nil {
		return request.Answers{}, err
	}
	return a, nil
}

func appendFraction(b []byte, got, total int) []byte {
	b = strconv.AppendInt(b, int64(got), 10)
	b = append(b, '/')
	return strconv.AppendInt(b, int64(total), 10)
}

func appendParam(b []byte, name string, n int) []byte {
	b = append(b, "; "...)
	b = append(b, name...)
	b = append(b, '=')
	return strconv.AppendInt(b, int64(n), 10)
}

// parseCounts parses a header of the form "got/total; name=n; ...".
func parseCounts(s string, got, total *int, params map[string]*int) error {
	fraction, rest, _ := strings.Cut(s, ";")
	a, b, ok := strings.Cut(fraction, "/")
	if !ok || !parseNodeCount(a, got) || !parseNodeCount(b, total) {
		return fmt.Errorf("invalid replica counts %q", s)
	}
	for rest != "" {
		var param string
		param, rest, _ = strings.Cut(rest, ";")
		name, value, _ := strings.Cut(strings.TrimSpace(param), "=")
		if into := params[name]; into != nil && !parseNodeCount(value, into) {
			return fmt.Errorf("invalid replica counts %q: %s is not a count", s, name)
		}
	}
	return nil
}

// parseNodeCount parses s into *into and reports whether it is a valid 16-bit count.
func parseNodeCount(s string, into *int) bool {
	n, err := strconv.ParseUint(strings.TrimSpace(s), 10, 16)
	*into = int(n)
	return err == nil
}

// Meta is the header that duplicates user metadata that a proxy might drop. nginx silently drops headers whose names
// contain a dot or an underscore:
//
//	Henge-Meta-User_id: 7          dropped by nginx
//	X-Henge-Meta:       user_id=7  passed through
//
// Requests and responses carry both forms, because the first release understands only the former. The name does not
// start with Henge- because such nodes reject unknown headers with that prefix.
const Meta = "X-Henge-Meta"

// FormatMeta returns the value of the Meta header: the entries that a proxy might drop or whose spaces HTTP would trim,
// URL-encoded. It returns "" if there are none.
func FormatMeta(meta map[string]string) string {
	var dropped url.Values
	for name, value := range meta {
		if strings.ContainsAny(name, "._") || strings.Trim(value, " ") != value {
			if dropped == nil {
				dropped = make(url.Values)
			}
			dropped.Set(name, value)
		}
	}
	return dropped.Encode()
}

// ParseMeta parses the value of the Meta header and adds its entries to meta.
func ParseMeta(s string, meta map[string]string) error {
	values, err := url.ParseQuery(s)
	for name := range values {
		meta[strings.ToLower(name)] = values.Get(name)
	}
	return err
}

// GoAgent is the User-Agent of the Go client's batches. It tells a node that the client resends their gets itself.
const GoAgent = "henge-go"
