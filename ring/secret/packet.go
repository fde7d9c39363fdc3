package secret

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"fmt"
	"slices"
)

// One AES-GCM key may encrypt at most 2^32 packets with random nonces (NIST SP 800-38D, section 8.3), and a large
// cluster sends that many within weeks. Each process therefore derives its own packet key from the secret and a random
// salt. The first byte of a packet identifies the form:
//
//	1 | nonce, 12 | packet | tag, 16             shared key
//	2 | salt, 16 | nonce, 12 | packet | tag, 16  per-sender key
//
// Seal writes the second form, but release 0.13.0 still sends the first to a process whose metadata it lacks. Plaintext
// memberlist packets with a label start with 244.
const (
	packetSharedKey = 1
	packetSenderKey = 2
	saltSize        = 16
	// Overhead is the number of bytes that both forms add to a packet, besides the salt.
	Overhead = 1 + 12 + 16
	// maxSenders limits the cache of per-sender keys. It exceeds the maximum cluster size.
	maxSenders = 8192
)

// senderKey is one process's packet key and the salt from which it is derived.
type senderKey struct {
	salt [saltSize]byte
	key  cipher.AEAD
}

func newPacketAEAD(raw []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(raw)
	if err != nil {
		return nil, fmt.Errorf("create gossip packet cipher: %w", err)
	}
	return cipher.NewGCMWithRandomNonce(block)
}

func (k *keySet) deriveSenderKey(salt [saltSize]byte) (cipher.AEAD, error) {
	raw, err := hkdf.Key(sha256.New, k.senders, salt[:], "henge 1 sender", secretSize)
	if err != nil {
		return nil, fmt.Errorf("derive gossip packet key: %w", err)
	}
	return newPacketAEAD(raw)
}

// Seal encrypts a gossip packet with this process's own key.
func (s *Secret) Seal(packet []byte) []byte {
	b := make([]byte, 1, saltSize+Overhead+len(packet))
	b[0] = packetSenderKey
	return s.local.key.Seal(append(b, s.local.salt[:]...), nil, packet, nil)
}

// Open decrypts a packet of either form. It reports false if none of the trusted secrets authenticates the packet.
func (s *Secret) Open(b []byte) (packet []byte, ok bool) {
	switch {
	case len(b) >= Overhead && b[0] == packetSharedKey:
		ok = slices.ContainsFunc(s.keys, func(k *keySet) bool {
			var err error
			packet, err = k.packets.Open(nil, nil, b[1:], nil)
			return err == nil
		})
	case len(b) >= saltSize+Overhead && b[0] == packetSenderKey:
		return s.openWithSenderKey([saltSize]byte(b[1:]), b[1+saltSize:])
	}
	return packet, ok
}

// openWithSenderKey decrypts a packet from Seal. It caches a sender's key only after a packet has authenticated, so
// that forged salts cannot fill the cache.
func (s *Secret) openWithSenderKey(salt [saltSize]byte, b []byte) (packet []byte, ok bool) {
	s.mu.Lock()
	key := s.senders[salt]
	s.mu.Unlock()
	if key != nil {
		packet, err := key.Open(nil, nil, b, nil)
		return packet, err == nil
	}

	// The packet does not say which secret its sender uses, so try each.
	for _, k := range s.keys {
		key, err := k.deriveSenderKey(salt)
		if err != nil {
			continue
		}
		packet, err = key.Open(nil, nil, b, nil)
		if err != nil {
			continue
		}

		s.mu.Lock()
		defer s.mu.Unlock()
		if s.senders == nil || len(s.senders) >= maxSenders {
			s.senders = make(map[[saltSize]byte]cipher.AEAD)
		}
		s.senders[salt] = key
		return packet, true
	}
	return nil, false
}
