package secret

import (
	"bytes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"sync"
)

// secretSize is the length of a secret and of each derived key, in bytes.
const secretSize = 32

// maxSecrets limits a secret file to the current secret and, during a rotation, the previous or next one.
const maxSecrets = 2

// New returns a random secret in hexadecimal, without a trailing newline.
func New() string {
	var b [secretSize]byte
	_, _ = rand.Read(b[:]) // crypto/rand.Read never fails
	return hex.EncodeToString(b[:])
}

// Secret holds the keys derived from a secret file. They never change, and no method reveals them. It is safe for
// concurrent use.
type Secret struct {
	keys  []*keySet // one per secret in the file; the first is used for signing
	local senderKey // encrypts this process's packets

	mu      sync.Mutex // guards senders
	senders map[[saltSize]byte]cipher.AEAD
}

// keySet holds everything derived from one secret.
type keySet struct {
	authority certAuthority
	senders   []byte // HKDF input from which each sender's gossip key is derived
	tokens    []byte
}

// Parse parses a secret file: one or two lines in the format of New. Blank lines and lines that start with # are
// ignored. Errors never quote the input.
func Parse(text []byte) (*Secret, error) {
	s := &Secret{}
	number := 0
	for line := range bytes.Lines(text) {
		number++
		line = bytes.TrimSpace(line)
		if len(line) == 0 || line[0] == '#' {
			continue
		}

		raw := make([]byte, hex.DecodedLen(len(line)))
		if n, err := hex.Decode(raw, line); err != nil || n != secretSize {
			return nil, fmt.Errorf("line %d is not a secret: want %d hexadecimal digits, as \"henge secret new\" prints them", number, 2*secretSize)
		}
		k, err := deriveKeys(raw)
		if err != nil {
			return nil, err
		}
		s.keys = append(s.keys, k)
	}

	switch {
	case len(s.keys) == 0:
		return nil, errors.New("no secret found: create one with \"henge secret new\"")
	case len(s.keys) > maxSecrets:
		return nil, fmt.Errorf("found %d secrets: want one, or two during a rotation", len(s.keys))
	}

	// A random salt gives this process a gossip key of its own; see Seal.
	_, _ = rand.Read(s.local.salt[:]) // crypto/rand.Read never fails
	var err error
	s.local.key, err = s.keys[0].deriveSenderKey(s.local.salt)
	return s, err
}

// String returns a placeholder, so that printing a Secret by mistake reveals nothing.
func (s *Secret) String() string { return "(secret)" }

// GoString is like String, for the %#v verb.
func (s *Secret) GoString() string { return s.String() }

func deriveKeys(raw []byte) (*keySet, error) {
	authority, err := newAuthority(raw)
	if err != nil {
		return nil, err
	}
	return &keySet{authority: authority, senders: deriveKey(raw, "gossip packets of a sender"), tokens: deriveKey(raw, "administrator tokens")}, nil
}

// deriveKey derives a 32-byte key for one purpose with HKDF. The purpose strings must never change.
func deriveKey(raw []byte, purpose string) []byte {
	key, err := hkdf.Key(sha256.New, raw, nil, "henge 1 "+purpose, secretSize)
	if err != nil {
		panic("secret: " + err.Error()) // HKDF fails only for lengths above 8,160 bytes
	}
	return key
}

// Authorities returns the PEM-encoded CA certificates that clients should trust, one per secret.
func (s *Secret) Authorities() []byte {
	var b []byte
	for _, k := range s.keys {
		b = append(b, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: k.authority.certificate.Raw})...)
	}
	return b
}

// Names returns a space-separated fingerprint for each secret, starting with the signing one. A fingerprint is a prefix
// of the CA certificate's SHA-256, and is safe to display.
func (s *Secret) Names() string {
	names := make([]string, len(s.keys))
	for i, k := range s.keys {
		sum := sha256.Sum256(k.authority.certificate.Raw)
		names[i] = hex.EncodeToString(sum[:4])
	}
	return strings.Join(names, " ")
}

// Roots returns the same certificates as Authorities, as a pool.
func (s *Secret) Roots() *x509.CertPool {
	pool := x509.NewCertPool()
	for _, k := range s.keys {
		pool.AddCert(k.authority.certificate)
	}
	return pool
}
