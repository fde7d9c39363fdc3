package request

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// Limits on requests.
const (
	MaxKey    = 1024    // bytes in a key; small because keys are also stored in index blocks
	MaxBucket = 64      // bytes in a bucket name, which appears in URLs, metrics and the cluster state
	MaxMeta   = 8 << 10 // bytes of metadata, counting names and values
	// MaxMetaNames limits the metadata entries of a value, because each becomes a response header: HAProxy accepts 101
	// header lines, and Python's http.client 100. A put with a causal context may exceed the limit, so that a
	// read-modify-write can preserve metadata that an older release stored without one.
	MaxMetaNames = 64
	MaxValue     = 16 << 20 // bytes in a value, unless the setting max_value_bytes overrides it
	WarnValue    = 1 << 20  // bytes in a value above which the node logs a warning
	MaxOpID      = 128      // bytes in an operation ID
	MaxType      = 255      // bytes in a content type
	WarnSiblings = 10       // a sibling count that is considered high for one key; advisory, not enforced
	MaxSiblings  = 100      // siblings of one key; a write that would exceed it fails with ErrSiblingLimit
	// MaxSiblingBytes limits the total size of a key's siblings, because a response must fit in memory.
	MaxSiblingBytes = 64 << 20
)

// isValidName reports whether text consists only of characters that are safe in URLs, headers and metrics.
func isValidName(text string) bool {
	for i := range len(text) {
		if c := text[i]; (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '.' && c != '_' && c != '-' {
			return false
		}
	}
	return true
}

// CheckKey returns ErrBadKey unless key has 1 to MaxKey bytes, which may be arbitrary. It also rejects "." and "..",
// because HTTP clients normalize these path segments even when they are escaped.
func CheckKey(key string) error {
	if key == "." || key == ".." {
		return fmt.Errorf("%w: %q cannot be used in a URL, even if escaped; choose another key", ErrBadKey, key)
	}
	if n := len(key); n < 1 || n > MaxKey {
		return fmt.Errorf("%w: length is %d bytes; want 1 to %d", ErrBadKey, n, MaxKey)
	}
	return nil
}

// CheckBucket returns ErrBadBucket unless name has 1 to MaxBucket characters from a-z, 0-9, '.', '_' and '-', and
// begins with a letter or digit. It may also contain one '~', which gives the bucket partition keys.
func CheckBucket(name string) error {
	if n := len(name); n < 1 || n > MaxBucket {
		return fmt.Errorf("%w: length is %d bytes; want 1 to %d", ErrBadBucket, n, MaxBucket)
	}

	base, label, _ := strings.Cut(name, "~")
	if !isValidName(base) || !isValidName(label) || strings.IndexByte("._-~", name[0]) >= 0 {
		return fmt.Errorf("%w: %q; want a-z, 0-9, '.', '_', '-' and at most one '~', beginning with a letter or digit", ErrBadBucket, name)
	}
	return nil
}

// CheckWrite validates a write's content type, operation ID, conditions, metadata and expiry against their limits. It
// also checks that they and the causal context can be sent in HTTP headers.
func CheckWrite(o WriteOptions) error {
	if len(o.ContentType) > MaxType || !isPrintable(o.ContentType) {
		return fmt.Errorf("%w: the content type (%d bytes) must be printable text of at most %d bytes", ErrBadValue, len(o.ContentType), MaxType)
	}
	if len(o.OpID) > MaxOpID || !isPrintable(o.OpID) {
		return fmt.Errorf("%w: the operation ID (%d bytes) must be printable text of at most %d bytes", ErrBadValue, len(o.OpID), MaxOpID)
	}
	if !isPrintable(string(o.Context)) {
		return fmt.Errorf("%w: contains control characters", ErrBadContext)
	}
	if !isPrintable(o.IfMatch) || !isPrintable(o.IfNoneMatch) {
		return fmt.Errorf("%w: the ETag of a precondition contains control characters", ErrBadValue)
	}

	if n := len(o.Meta); n > MaxMetaNames && o.Context == "" {
		return fmt.Errorf("%w: the metadata has %d names; want at most %d", ErrBadValue, n, MaxMetaNames)
	}
	size := 0
	for name, value := range o.Meta {
		size += len(name) + len(value)
		if name == "" || !isValidName(name) {
			return fmt.Errorf("%w: metadata %q: names are sent as HTTP headers, and may contain only a-z, 0-9, '.', '_' and '-'", ErrBadValue, name)
		}
		if !isPrintable(value) {
			return fmt.Errorf("%w: metadata %q: want printable text", ErrBadValue, name)
		}
	}
	if size > MaxMeta {
		return fmt.Errorf("%w: the metadata has %d bytes; want at most %d", ErrBadValue, size, MaxMeta)
	}

	if err := checkIfExpires(o); err != nil {
		return err
	}
	return CheckExpiry(o)
}

// isPrintable reports whether s is valid UTF-8 without ASCII control characters.
func isPrintable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r == 0x7f })
}
