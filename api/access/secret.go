package access

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"strings"
)

const (
	// secretPrefix makes a token recognizable to people and to secret scanners.
	secretPrefix = "henge_"
	// secretBytes gives 256 bits of entropy, so a fast, unsalted hash is sufficient.
	secretBytes = 32
	// maxAuthorizationLen exceeds the length of any bearer token, and leaves room for a user name of 320 bytes, such as
	// an email address, in Basic authentication.
	maxAuthorizationLen = 512
)

// secretHash is the SHA-256 of a token's secret. The cluster never stores the secret itself.
type secretHash = [sha256.Size]byte

// NewSecret generates a token secret, and returns it with its hash.
func NewSecret() (text string, hashed []byte) {
	var raw [secretBytes]byte
	_, _ = rand.Read(raw[:]) // crypto/rand.Read never fails
	sum := sha256.Sum256(raw[:])
	return secretPrefix + base64.RawURLEncoding.EncodeToString(raw[:]), sum[:]
}

// hashToken returns the hash of a token, or false if the token is not in the format of NewSecret.
func hashToken(token string) (secretHash, bool) {
	text, ok := strings.CutPrefix(token, secretPrefix)
	if !ok || len(text) != base64.RawURLEncoding.EncodedLen(secretBytes) {
		return secretHash{}, false
	}
	var raw [secretBytes]byte
	if _, err := base64.RawURLEncoding.Strict().Decode(raw[:], []byte(text)); err != nil {
		return secretHash{}, false
	}
	return sha256.Sum256(raw[:]), true
}

// extractToken returns the token in the Authorization header, which is a bearer token or the password of Basic
// authentication. It returns "" if the header is absent, repeated, too long or uses another scheme.
func extractToken(header []string) string {
	if len(header) != 1 || len(header[0]) > maxAuthorizationLen {
		return ""
	}

	scheme, credentials, _ := strings.Cut(header[0], " ")
	credentials = strings.TrimSpace(credentials) // a Redis password can end with a line break
	switch {
	case strings.EqualFold(scheme, "Bearer"):
		return credentials
	case strings.EqualFold(scheme, "Basic"):
		return passwordToken(credentials)
	}
	return ""
}

// passwordToken returns the password in the credentials of Basic authentication (RFC 7617), and ignores the user name.
// It returns "" for a password without secretPrefix, which may be meant for a proxy that uses this scheme itself.
func passwordToken(credentials string) string {
	decoded, err := base64.StdEncoding.DecodeString(credentials)
	_, password, _ := strings.Cut(string(decoded), ":")
	password = strings.TrimSpace(password) // a token's file ends with a line break
	if err != nil || !strings.HasPrefix(password, secretPrefix) {
		return ""
	}
	return password
}
